#include "cluster/net/links.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "cluster/net/guest_call.h"
#include "cluster/net/keepalive_thread.h"

namespace capstan::cluster {
namespace {

constexpr size_t kReceiveBytes = 256 << 10;
constexpr int64_t kLookupPollMs = 20;
// A link is silent for at most two intervals, which leaves four for scheduling delays.
constexpr int64_t kKeepalivesPerFreeze = 6;
constexpr int64_t kSlowRetryMs = 1000;  // while the link is relayed or frozen
constexpr size_t kRelaysAsked = 3;
// Anybody can make connections that fail, and shall not fill the log with them.
constexpr int64_t kStrangerReportMs = 1000;
constexpr int64_t kSameStrangerReportMs = 60'000;
// Handshakes also fail for a moment while a node stops or joins.
constexpr int64_t kShortestRefusalMs = 2000;
constexpr int64_t kRefusalExpiryMs = 2000;

timeval to_timeval(int64_t ms) { return {ms / 1000, ms % 1000 * 1000}; }

uint64_t new_process() { return std::max<uint64_t>(load_le<uint64_t>(random_nonce().data()), 1); }

}  // namespace

Links::Links(Nodes nodes, LinksOptions options, Callbacks callbacks, uint64_t seed)
    : nodes_(std::move(nodes)),
      options_(std::move(options)),
      callbacks_(std::move(callbacks)),
      random_(seed),
      process_(new_process()),
      receive_buffer_(kReceiveBytes) {
  CHECK(nodes_.find(nodes_.me) != nullptr);
  CHECK(options_.max_unproven > 0 && options_.reconnect_min_ms > 0);
  for (const Node& node : nodes_.all) {
    if (node.name != nodes_.me) create_peer(node);
  }
}

Links::~Links() = default;

Result<> Links::start(event_base* base) {
  CHECK(base_ == nullptr);
  relay_.emplace(base, options_.link.handshake_timeout_ms, options_.max_unproven, std::bind_front(&Links::admit, this));
  listener_.emplace(
      base, [this](int descriptor, const SocketAddress& from) { relay_->admit(descriptor, from); },
      [this](const std::string& problem) { report_stranger(problem); });
  if (Result<> opened = listener_->open(options_.listen, {nodes_.self().host, nodes_.self().cluster_port}); !opened) {
    listener_.reset();
    return opened;
  }
  base_ = base;
  if (options_.link.freeze_ms > 0) {
    keepalives_ = std::make_unique<KeepaliveThread>(options_.link.freeze_ms / kKeepalivesPerFreeze, options_.computing);
  }
  for (Peer& peer : peers_) start_dialing(peer);
  return {};
}

// ---- the set of peers

void Links::create_peer(const Node& node) {
  Peer& peer = peers_.emplace_back();
  peer.links = this;
  peer.name = node.name;
  peer.listed = {node.host, node.cluster_port};
  peer.retry_ms = options_.reconnect_min_ms;
  by_name_[peer.name] = &peer;
  if (base_ != nullptr) start_dialing(peer);
}

void Links::add_peer(const Node& node) {
  if (node.name == nodes_.me) return;
  const auto place = std::find_if(nodes_.all.begin(), nodes_.all.end(),
                                  [&node](const Node& other) { return other.name >= node.name; });
  if (Peer* const peer = find(node.name)) {
    *place = node;
    peer->listed = {node.host, node.cluster_port};
  } else {
    create_peer(*nodes_.all.insert(place, node));
  }
}

void Links::remove_peer(std::string_view name) {
  Peer* const peer = find(name);
  if (peer == nullptr) return;
  peer->removed = true;
  review_secrets_ = true;
  peer->retry.reset();
  by_name_.erase(peer->name);
  std::erase_if(nodes_.all, [peer](const Node& node) { return node.name == peer->name; });
  const Error why{ErrorCode::kNotFound, "it was removed from the cluster"};
  if (peer->link != nullptr) peer->link->send();
  if (peer->link != nullptr) peer->link->close(why);
  if (peer->dialing != nullptr) peer->dialing->close(why);
}

void Links::set_announced(std::string_view name, std::optional<Endpoint> endpoint) {
  Peer* const peer = find(name);
  if (peer == nullptr || peer->announced == endpoint) return;
  peer->announced = std::move(endpoint);
  peer->attempts = 0;
}

// ---- guests

void Links::call(const std::string& host, uint16_t cluster_port, std::vector<std::string> request,
                 std::function<void(const GuestReply&)> done) {
  CHECK(base_ != nullptr);
  guest_calls_.push_back(
      {std::make_unique<GuestCall>(base_, nodes_, options_, Endpoint{host, cluster_port}, std::move(request)),
       std::move(done)});
}

void Links::advance_calls() {
  for (auto pending = guest_calls_.begin(); pending != guest_calls_.end();) {
    const std::optional<GuestReply>& reply = pending->call->advance();
    if (reply) notify(pending->done, *reply);
    pending = reply ? guest_calls_.erase(pending) : std::next(pending);
  }
}

void Links::answer_guest(Link& link, std::span<const std::string_view> request) {
  std::vector<std::string> reply;
  if (callbacks_.guest && !request.empty()) reply = callbacks_.guest({link.peer(), link.where()}, request);
  if (reply.empty()) return link.close(Error{ErrorCode::kInvalid, "unknown request"});
  link.append(reply);
}

// ---- what callers do with the links

Links::Peer* Links::find(std::string_view node) const {
  const auto found = by_name_.find(node);
  return found == by_name_.end() ? nullptr : found->second;
}

bool Links::connected(std::string_view node) const {
  const Peer* const peer = find(node);
  return peer != nullptr && peer->link != nullptr;
}

resp::OutputBuffer* Links::begin(std::string_view node, Link::Lane lane) {
  Peer* const peer = find(node);
  return peer == nullptr || peer->link == nullptr ? nullptr : peer->link->begin(lane);
}

void Links::append(std::string_view node, Lanes& messages) {
  Peer* const peer = find(node);
  if (peer == nullptr || peer->link == nullptr) return messages.clear();
  peer->link->append(messages);
}

void Links::share(std::string_view node) {
  if (!connected(node)) return;
  Link& link = *find(node)->link;
  link.end();
  const std::lock_guard lock(shared_mutex_);
  shared_[link.peer()] = &link;
}

bool Links::send_now(std::string_view node, Lanes& messages) {
  const std::shared_lock lock(shared_mutex_);
  if (const auto found = shared_.find(node); found != shared_.end()) return found->second->send_now(messages);
  messages.clear();
  return true;
}

size_t Links::backlog(std::string_view node) const { return connected(node) ? find(node)->link->backlog() : 0; }

size_t Links::memory_bytes() const {
  size_t bytes = 0;
  for (const Peer& peer : peers_) bytes += peer.link != nullptr ? peer.link->memory_bytes() : 0;
  return bytes;
}

int64_t Links::round_trip_us(std::string_view node) const {
  return connected(node) ? find(node)->link->round_trip_us() : 0;
}

bool Links::is_lossy(std::string_view node) const { return find(node) != nullptr && find(node)->loss.is_lossy(); }

void Links::on_sample(Link& link, const TcpSample& tcp) {
  Peer* const peer = find(link.peer());
  if (peer == nullptr) return;
  const bool was_lossy = peer->loss.is_lossy();
  peer->loss.add(tcp, monotonic_ms());
  if (peer->loss.is_lossy() != was_lossy)
    report_trouble(*peer, was_lossy ? "the link no longer loses packets" : "the link loses many packets");
}

void Links::reset(std::string_view node, const std::string& why) {
  if (connected(node)) find(node)->link->close(Error{ErrorCode::kInvalid, why});
}

void Links::flush() {
  CHECK(calls_ == 0, "flush() from a callback");
  advance_calls();
  if (std::exchange(review_secrets_, false)) retire_secrets_if_unused();
  // What down() makes callers append, for links that had their turn already, leaves in the next round.
  do {
    broken_ = false;
    for (Peer& peer : peers_) {
      if (peer.link != nullptr) peer.link->send();
      if (peer.dialing != nullptr) peer.dialing->send();
    }
    for (const auto& stranger : strangers_) stranger->send();
  } while (broken_);
  bury_dead_strangers();
  dead_.clear();
  if (peers_.size() > by_name_.size()) peers_.remove_if([](const Peer& peer) { return peer.removed; });
}

// ---- accepting

void Links::admit(int descriptor, const SocketAddress& from) {
  bury_dead_strangers();
  if (strangers_.size() >= options_.max_unproven) {
    strangers_.front()->close(Error{ErrorCode::kFull, "there are too many connections that prove nothing"});
    bury_dead_strangers();
  }
  strangers_.push_back(std::make_unique<Link>(
      base_, owner(), options_.link, Channel(descriptor, options_.tls.get(), Channel::Side::kAccepting),
      Link::State::kConnected, from.host(), new_handshake(Handshake::Role::kAccepting, "")));
}

Handshake Links::new_handshake(Handshake::Role role, const std::string& expected) const {
  return Handshake(role, nodes_, expected, random_nonce(), process_);
}

// ---- connecting

void Links::start_dialing(Peer& peer) {
  if (peer.removed || peer.name < nodes_.me) return;
  peer.retry.reset(event_new(base_, -1, 0, &Links::on_retry, &peer));
  CHECK(peer.retry != nullptr);
  dial(peer);
}

void Links::on_retry(evutil_socket_t, short, void* peer) {
  auto* const to = static_cast<Peer*>(peer);
  to->links->dial(*to);
}

void Links::dial(Peer& peer) {
  if (peer.dialing != nullptr) return;
  if (peer.link != nullptr && peer.relay.empty() && !peer.detour) {
    if (peer.is_heard()) return;
    ask_for_relay(peer);
    return retry_in(peer, kSlowRetryMs);
  }
  if (peer.lookup == nullptr) peer.lookup = std::make_unique<Lookup>(peer.endpoint().host, peer.endpoint().port);
  if (!peer.lookup->done()) return retry_in(peer, kLookupPollMs);
  const std::unique_ptr<Lookup> lookup = std::move(peer.lookup);
  const Result<std::vector<SocketAddress>>& addresses = lookup->addresses();
  if (!addresses) {
    ask_for_relay(peer);
    return retry_later(peer, addresses.error());
  }
  // A name may have several, of which not all need work.
  dial_at(peer, addresses.value()[peer.attempts / (peer.announced ? 2 : 1) % addresses->size()]);
}

void Links::dial_at(Peer& peer, const SocketAddress& address) {
  const Result<int> descriptor = connect_to(address);
  if (!descriptor) {
    ask_for_relay(peer);
    return retry_later(peer, descriptor.error());
  }
  peer.dialing = std::make_unique<Link>(base_, owner(), options_.link,
                                        Channel(*descriptor, options_.tls.get(), Channel::Side::kConnecting),
                                        Link::State::kConnecting, host_and_port(address.host(), peer.endpoint().port),
                                        new_handshake(Handshake::Role::kConnecting, peer.name));
  if (peer.detour) peer.dialing->set_preamble(peer.detour->ticket);
}

void Links::retry_in(Peer& peer, int64_t ms) {
  const timeval delay = to_timeval(ms);
  CHECK(event_add(peer.retry.get(), &delay) == 0);
}

// Jitter, so that nodes that lost the same peer do not all come back to it at the same moments.
void Links::retry_later(Peer& peer, const Error& why) {
  if (std::exchange(peer.detour, std::nullopt)) return retry_in(peer, options_.reconnect_max_ms);
  if (peer.link != nullptr) {
    ++peer.attempts;
    return retry_in(peer, kSlowRetryMs);
  }
  // Reporting both addresses in turn would fill the log.
  if (!peer.announced || peer.attempts % 2 == 0 || peer.reported.empty()) report_trouble(peer, why.message);
  ++peer.attempts;
  retry_in(peer, random_.between((peer.retry_ms + 1) / 2, peer.retry_ms));
  peer.retry_ms = std::min(2 * peer.retry_ms, std::max(options_.reconnect_min_ms, options_.reconnect_max_ms));
}

// ---- relays

std::string_view Links::relay_of(std::string_view node) const {
  return connected(node) ? std::string_view(find(node)->relay) : std::string_view();
}

// Such a link is older than the attempt that has just failed. So nodes that reconnect after a restart or a full
// partition take no detour.
bool Links::has_stable_direct_link(const Peer* peer) const {
  return peer != nullptr && peer->is_heard() && peer->relay.empty() &&
         monotonic_ms() - peer->up_since_ms >= options_.link.handshake_timeout_ms + options_.reconnect_max_ms;
}

void Links::ask_for_relay(const Peer& target) {
  if (!relaying_ || target.is_heard() || target.detour || target.removed) return;
  std::vector<const Peer*> candidates;
  for (const Peer& peer : peers_) {
    if (has_stable_direct_link(&peer)) candidates.push_back(&peer);
  }
  const std::string request[] = {std::string(kRelayMessage), "ask", target.name};
  for (size_t asked = 0; asked < kRelaysAsked && !candidates.empty(); ++asked) {
    std::swap(candidates[random_.below(candidates.size())], candidates.back());
    candidates.back()->link->append(request);
    candidates.pop_back();
  }
}

void Links::take_relay_message(Peer& from, std::span<const std::string_view> words) {
  if (words.size() < 3) return;
  Peer* const named = find(words[2]);
  if (named == nullptr || named == &from) return;
  if (words[1] == "through") {
    from.relay = named->name;
    report_trouble(from, "there is no direct connection; the link goes through " + from.relay);
  } else if (words[1] == "ask" && relaying_ && has_stable_direct_link(&from) && has_stable_direct_link(named)) {
    const std::string answer[] = {std::string(kRelayMessage), "ticket", named->name,
                                  relay_->issue_ticket(from.name, named->name, named->endpoint())};
    from.link->append(answer);
  } else if (words[1] == "ticket" && words.size() > 3) {
    dial_through(from, *named, words[3]);
  }
}

// It takes the place of a direct attempt that has had no answer yet.
void Links::dial_through(const Peer& relay, Peer& target, std::string_view ticket) {
  if (target.retry == nullptr || target.is_heard() || target.detour) return;
  if (target.dialing != nullptr && target.dialing->heard()) return;
  target.dialing.reset();
  target.lookup.reset();
  target.detour = {relay.name, std::string(ticket), relay.endpoint()};
  dial(target);
}

// The silence may be the path's fault: a proxy that acknowledges but does not deliver, or a frozen relay. A direct link
// stays until another node that still hears the peer has carried a new one.
void Links::on_frozen(Link& link) {
  notify(callbacks_.frozen, link.peer());
  if (!relay_of(link.peer()).empty()) return link.close(Error{ErrorCode::kIo, "nothing arrives through the relay"});
  if (Peer* const peer = find(link.peer()); peer != nullptr && peer->retry != nullptr) retry_in(*peer, kSlowRetryMs);
}

// ---- what becomes of links

void Links::on_proven(Link& link) {
  if (link.guest()) return;
  Peer* const peer = find(link.peer());
  const Error removed{ErrorCode::kNotFound, "it was removed during the handshake"};
  if (peer == nullptr) return link.close(removed);
  std::unique_ptr<Link> proven;
  if (peer->dialing.get() == &link) {
    proven = std::move(peer->dialing);
  } else {
    const auto place = std::find_if(strangers_.begin(), strangers_.end(),
                                    [&link](const auto& stranger) { return stranger.get() == &link; });
    CHECK(place != strangers_.end());
    proven = std::move(*place);
    strangers_.erase(place);
  }
  const std::optional<Peer::Detour> detour = std::exchange(peer->detour, std::nullopt);
  // The other side made it because the old one is no more, whether this side has noticed or not.
  if (peer->link != nullptr) peer->link->close(Error{ErrorCode::kExists, "a newer connection took its place"});
  if (peer->removed) {  // by down()
    bury(proven);
    return link.close(removed);
  }
  peer->link = std::move(proven);
  if (keepalives_) keepalives_->add(link);
  peer->up_since_ms = monotonic_ms();
  peer->reported.clear();
  peer->refusals = {};
  peer->loss.begin_connection();
  review_secrets_ = true;
  if (!nodes_.older_secrets.empty()) link.announce_secrets();  // the handshake may have proved only one
  peer->relay = detour ? detour->relay : "";
  if (detour) {
    const std::string notice[] = {std::string(kRelayMessage), "through", peer->relay};
    link.append(notice);
    report_trouble(*peer, "there is no direct connection; the link goes through " + peer->relay);
    retry_in(*peer, kSlowRetryMs);
  }
  notify(callbacks_.up, peer->name);
}

void Links::on_message(Link& link, std::span<const std::string_view> words) {
  if (link.guest()) return answer_guest(link, words);
  if (words.empty() || words[0] != kRelayMessage) return notify(callbacks_.message, link.peer(), words);
  if (Peer* const peer = find(link.peer())) take_relay_message(*peer, words);
}

void Links::on_broken(Link& link, const Error& why) {
  broken_ = true;
  review_secrets_ = true;
  const auto place = std::find_if(peers_.begin(), peers_.end(), [&link](const Peer& peer) {
    return peer.link.get() == &link || peer.dialing.get() == &link;
  });
  if (place == peers_.end()) {
    // A connection that sends nothing is a port probe.
    if (!link.heard() || link.proven()) return;
    if (Peer* const claimed = find(link.peer()); claimed != nullptr && !link.guest()) claimed->refusals.add(why);
    return report_stranger("a connection from " + link.where() + " was closed: " + why.message);
  }
  Peer& peer = *place;
  const bool was_up = peer.link.get() == &link;
  if (was_up && keepalives_) keepalives_->remove(link);
  if (was_up) {
    const std::lock_guard lock(shared_mutex_);
    shared_.erase(peer.name);
  }
  bury(was_up ? peer.link : peer.dialing);
  if (was_up) relay_->node_lost(peer.name);
  if (!was_up && link.heard()) peer.refusals.add(why);
  if (!was_up && !link.heard()) ask_for_relay(peer);
  // A link that breaks again and again (two processes with one name, say) is not made again at full speed.
  if (was_up && monotonic_ms() - peer.up_since_ms >= options_.reconnect_max_ms) {
    peer.retry_ms = options_.reconnect_min_ms;
  }
  if (peer.retry != nullptr) {
    retry_later(peer, why);
    if (was_up) --peer.attempts;  // the address that worked is tried first
  } else {
    report_trouble(peer, why.message);
  }
  if (was_up) notify(callbacks_.down, peer.name);
}

void Links::bury(std::unique_ptr<Link>& link) { dead_.push_back(std::move(link)); }

// Not in a call of theirs.
void Links::bury_dead_strangers() {
  std::erase_if(strangers_, [](const auto& stranger) { return stranger->dead(); });
}

// ---- changing the secret

Result<> Links::set_secrets(const Nodes& configured) {
  const Result<bool> changed = secrets_.configure(configured);
  if (!changed) return changed.error();
  if (!*changed) return {};
  announce_secrets();
  review_secrets_ = true;
  notify(callbacks_.report, std::string("loaded a new cluster secret"));
  return {};
}

// The unconnected nodes count only without a majority, so that a lost machine cannot keep the old secret valid.
std::vector<std::string> Links::awaited_for_secret() const {
  if (!secrets_.has_retiring()) return {};
  std::vector<std::string> lacking;
  std::vector<std::string> unconnected;
  for (const Peer& peer : peers_) {
    if (!peer.removed && (peer.link == nullptr || !secrets_.knows_configured(*peer.link)))
      (peer.link == nullptr ? unconnected : lacking).push_back(peer.name);
  }
  if (2 * (lacking.size() + unconnected.size()) >= by_name_.size() + 1)
    lacking.insert(lacking.end(), unconnected.begin(), unconnected.end());
  return lacking;
}

void Links::announce_secrets() {
  for (Peer& peer : peers_) {
    if (peer.link != nullptr) peer.link->announce_secrets();
  }
}

void Links::retire_secrets_if_unused() {
  if (!secrets_.has_retiring() || !awaited_for_secret().empty()) return;
  secrets_.retire();
  announce_secrets();
  for (const auto& guest : strangers_) {
    if (!guest->dead() && guest->proven()) on_secrets(*guest);
  }
  notify(callbacks_.report, std::string("the old cluster secret is no longer accepted"));
}

// A link must not outlast the last common secret, or the next reconnection would fail by surprise.
void Links::on_secrets(Link& link) {
  review_secrets_ = true;
  if (!secrets_.knows_valid(link)) link.close(Error{ErrorCode::kInvalid, "it no longer knows the cluster's secret"});
}

// ---- reports

bool Links::Refusals::is_recent() const { return !reason.empty() && monotonic_ms() - last_ms < kRefusalExpiryMs; }

void Links::Refusals::add(const Error& why) {
  if (!is_recent()) first_ms = monotonic_ms();
  last_ms = monotonic_ms();
  reason = why.message;
}

std::string_view Links::refusal_of(std::string_view node) const {
  const Peer* const peer = find(node);
  if (peer == nullptr || peer->link != nullptr) return {};
  const Refusals& refusals = peer->refusals;
  if (!refusals.is_recent() || refusals.last_ms - refusals.first_ms < kShortestRefusalMs) return {};
  return refusals.reason;
}

void Links::report_trouble(Peer& peer, const std::string& what) {
  if (peer.reported == what) return;
  peer.reported = what;
  notify(callbacks_.report,
         "node " + peer.name + " at " + host_and_port(peer.endpoint().host, peer.endpoint().port) + ": " + what);
}

void Links::report_stranger(const std::string& what) {
  const int64_t now_ms = monotonic_ms();
  const int64_t pause_ms = what == last_stranger_ ? kSameStrangerReportMs : kStrangerReportMs;
  if (!last_stranger_.empty() && now_ms - last_stranger_ms_ < pause_ms) {
    ++strangers_unreported_;
    return;
  }
  last_stranger_ = what;
  last_stranger_ms_ = now_ms;
  const std::string more = " (and " + std::to_string(strangers_unreported_) + " more that were not reported)";
  notify(callbacks_.report, strangers_unreported_ == 0 ? what : what + more);
  strangers_unreported_ = 0;
}

}  // namespace capstan::cluster
