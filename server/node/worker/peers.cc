#include "server/node/worker/peers.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "base/identity_tag.h"
#include "server/client/client_set.h"
#include "server/client/row_room.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/node/membership/map_startup.h"
#include "server/node/membership/membership.h"
#include "server/node/membership/release_check.h"
#include "server/node/node.h"
#include "server/node/worker/peer_messages.h"
#include "server/node/worker/publication_relay.h"
#include "server/node/worker/worker.h"
#include "server/process/freeze_detector.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

using cluster::Founding;
using cluster::Identity;

// The link stays, so that nothing in flight is lost if the node resumes.
void replace_frozen_leader(Node& node, const std::string& name) {
  log_info("cluster: " + name + " seems frozen: it sends no keepalives");
  node.worker(0).post_to_all([name](Worker& worker) {
    for (const auto& shard : worker.executor().shards()) shard->driver().suspect_leader(name, boot_ns());
  });
}

void excuse_silence(Worker& worker, absl::FunctionRef<bool(const std::string& node)> is_excused) {
  for (const auto& shard : worker.executor().shards()) shard->driver().excuse_silence(is_excused, boot_ns());
}

void wait_for_computing_peer(Node& node, cluster::Computations& computations, const std::string& name) {
  computations.note_report(name, monotonic_ms());
  node.worker(0).post_to_all([name](Worker& worker) {
    excuse_silence(worker, [&name](const std::string& member) { return member == name; });
  });
}

// The limit ends the leadership of a worker that loops for ever.
cluster::LoopMonitor make_loop_monitor(const Settings& settings) {
  constexpr int64_t kStallTimeoutsPerComputation = 20;
  return {settings.io_threads, std::max(settings.stall_timeout_ms / 4, 2 * Worker::kTickMs),
          kStallTimeoutsPerComputation * settings.stall_timeout_ms};
}

cluster::LinksOptions reporting_computations(cluster::LinksOptions options, cluster::LoopMonitor& loops,
                                             cluster::Computations& computations, const std::string& me) {
  options.computing = [&loops, &computations, me] {
    if (loops.sample(monotonic_ms())) computations.note_report(me, monotonic_ms());
    return loops.computing();
  };
  return options;
}

// Each worker hears of it before the link's next message, which worker 0 handles at once.
void announce_link(Node& node, unsigned peer, bool is_up) {
  const auto announce = [peer, is_up](Worker& worker) {
    worker.host().tracking().relay().link_changed(peer);
    if (is_up) worker.executor().on_new_link(peer);
  };
  announce(node.worker(0));
  for (unsigned i = 1; i < node.workers(); ++i) node.worker(0).post(i, announce);
}

cluster::VersionNegotiation::Hold upgrade_hold(const Settings& settings, bool is_new) {
  using Hold = cluster::VersionNegotiation::Hold;
  if (!settings.holds_upgrade) return Hold::kNo;
  return is_new ? Hold::kIfUpgrading : Hold::kYes;
}

// Most large messages are writes, which need the most memory.
void make_room_for(Node& node, const cluster::ArrivingMessage& message) {
  ClientHost& host = node.worker(0).host();
  host.row_room().expect(host.request_limit().cost({message.bytes, message.words}));
}

}  // namespace

Result<std::unique_ptr<Peers>> Peers::open(Node& node, const cluster::Nodes& nodes, std::string directory) {
  Result<cluster::LinksOptions> options = links_options(*node.settings());
  if (!options) return options.error();
  // The data files are migrated by now. This precedes the identity, so that a new directory never looks like an old
  // one.
  const Result<ProtocolVersion> version = PeerCompatibility::upgrade_version(directory);
  if (!version) return version.error();
  node.active_protocol().set(*version);
  const Result<std::optional<Identity>> stored = load_identity(*node.settings());
  if (!stored) return stored.error();
  Identity identity = stored->value_or(Identity());
  if (!*stored) {
    identity.life = with_disk_tag(current_platform().random_word());
    if (Result<> saved = store_identity(*node.settings(), identity); !saved) return saved.error();
  }
  return std::unique_ptr<Peers>(
      new Peers(node, nodes, std::move(*options), std::move(directory), std::move(identity), !*stored));
}

Peers::Peers(Node& node, cluster::Nodes nodes, cluster::LinksOptions options, std::string directory,
             cluster::Identity identity, bool is_new)
    : node_(node),
      configured_(std::move(nodes)),
      nodes_(configured_),
      states_(node.peer_states()),
      is_new_(is_new),
      founding_(configured_, std::move(identity)),
      state_(founding_.state()),
      compatibility_(states_, states_.find(nodes_.me).value(), std::move(directory),
                     node.environment().supported_protocol(), node.active_protocol(),
                     upgrade_hold(*node.settings(), is_new)),
      lets_peer_begin_(PeerStates::kCapacity),
      lives_(PeerStates::kCapacity, consensus::kNoPeer),
      reported_(node.settings()->io_threads),
      loops_(make_loop_monitor(*node.settings())),
      links_(node.environment().make_links(
          nodes_, reporting_computations(std::move(options), loops_, computations_, nodes_.me),
          gate_.wrap(
              {.up = [this](const std::string& name) { on_up(states_.find(name).value()); },
               .down = [this](const std::string& name) { on_down(states_.find(name).value()); },
               .message =
                   [this](const std::string& name, std::span<const std::string_view> words) {
                     on_message(states_.find(name).value(), words);
                   },
               .report = [](const std::string& what) { log_info("cluster: " + what); },
               .guest = std::bind_front(&Peers::answer_guest, this),
               .frozen = [this](const std::string& name) { replace_frozen_leader(node_, name); },
               .computing = [this](const std::string& name) { wait_for_computing_peer(node_, computations_, name); },
               .arriving = [this](const cluster::ArrivingMessage& message) { make_room_for(node_, message); }}),
          current_platform().random_word())),
      membership_(std::make_unique<Membership>(node, nodes_, *links_, founding_.own())) {}

Peers::~Peers() = default;

std::vector<std::string> Peers::answer_guest(const cluster::Guest& guest, std::span<const std::string_view> request) {
  if (request[0] == cluster::kVersionMessage) return answer_version_request(node_.environment().supported_protocol());
  return request[0] == kMapMessage || request[0] == kSurvivorMessage ? membership_->answer_guest(guest, request)
                                                                     : gossip_.answer_guest(guest, request);
}

// ---- who the nodes are

void Peers::reload_secrets() {
  if (secret_files_.current.empty() && secret_files_.previous.empty()) return;
  const Result<cluster::Nodes> configured = secret_files_.read(node_.settings()->cluster_lines);
  const Result<> taken = configured ? links_->set_secrets(*configured) : configured.error();
  secret_error_ = taken ? "" : taken.error().message;
  if (!taken) log_warning("keeping the old cluster secret: " + secret_error_);
}

Result<> Peers::start() {
  if (configured_.seeds.empty()) save_founding();  // a cluster of one node is founded at once
  if (configured_.seeds.empty() && founding_.state() == Founding::State::kFounded) is_new_ = false;
  Result<std::optional<cluster::ClusterMap>> map = starting_map(node_, founding_.document(), founding_.own());
  if (!map) return map.error();
  const auto is_single = [](const auto& shard) { return shard.second.replicas.size() == 1; };
  const bool only_copy = node_.settings()->forced_survivors ||
                         (*map && std::any_of((*map)->shards.begin(), (*map)->shards.end(), is_single));
  if (Result<> started = membership_->start(std::move(*map)); !started) return started;
  founds_ = !membership_->has_stored_map();
  compatibility_.refresh(*node_.settings());
  if (node_.environment().is_real_machine()) freezes_ = std::make_unique<FreezeDetector>();
  for (unsigned i = 0; i < node_.workers(); ++i) {
    node_.worker(i).executor().timeouts().watch(computations_);
    if (freezes_) node_.worker(i).clients().departures().watch(*freezes_);
  }
  if (Result<> started = gate_.start(*links_, founding_.own(), only_copy); !started) return started;
  if (was_removed(*node_.settings())) return {};
  if (Result<> started = links_->start(node_.worker(0).base()); !started) return started;
  clock_guard_.start();
  advance_founding();
  return {};
}

// During a long computation, messages from other nodes may be waiting unread, also those for other workers.
void Peers::note_iteration(Worker& worker) {
  loops_.iterate(worker.index());
  if (!loops_.computing()) return;
  excuse_silence(worker, [&](const std::string& name) {
    const std::optional<unsigned> node = states_.find(name);
    return name == worker.settings().cluster->me || (node && states_.connected(*node));
  });
}

void Peers::follow_map(Worker& worker) {
  constexpr int64_t kIntervalMs = 5;
  if (std::optional<cluster::NodeProgress> progress = worker.executor().follow_map()) {
    worker.post(0, [this, from = worker.index(), made = std::move(*progress)](Worker&) {
      membership_->set_progress(from, made);
    });
  }
  if (worker.index() != 0 || worker.monotonic_now_ms() < next_map_tick_ms_) return;
  next_map_tick_ms_ = worker.monotonic_now_ms() + (worker.executor().gate().is_closed() ? 0 : kIntervalMs);
  membership_->tick();
  const cluster::MapSnapshot& map = membership_->agent().map();
  if (map && std::exchange(lives_epoch_, map->epoch) != map->epoch) tell_lives();
}

consensus::PeerId Peers::life_of(unsigned node) const {
  const std::string& name = states_.names()[node];
  if (membership_->has_stored_map()) return membership_->agent().disk_of(name);
  return founds_with(node) && states_.connected(node) ? founding_.life_of(name) : consensus::kNoPeer;
}

void Peers::tell_lives() {
  for (unsigned node = 0; node < states_.names().size(); ++node) {
    if (states_.names()[node] == nodes_.me) continue;
    const consensus::PeerId life = life_of(node);
    if (std::exchange(lives_[node], life) == life) continue;
    node_.worker(0).post_to_all(
        [node, life](Worker& worker) { worker.executor().shards().set_incarnation(node, life); });
  }
}

void Peers::admitted() {
  if (++admitted_workers_ < node_.worker(0).host().owners().size()) return;
  log_info("cluster: this node votes");
  if (founding_.state() != Founding::State::kStranger) return;
  founding_.admit();
  advance_founding();
}

// Nothing may be promised that is not on disk, and nobody can say what a disk holds that could not be written.
void Peers::save_founding() {
  if (founding_.to_save() == nullptr) return;
  const Result<> saved = store_identity(*node_.settings(), *founding_.to_save());
  CHECK(saved.ok(), "the node's identity can be written");
  founding_.saved();
}

void Peers::advance_founding() {
  if (!founds_) return;
  save_founding();
  if (founding_.state() != state_) {
    state_ = founding_.state();
    log_info(state_ == Founding::State::kFounded
                 ? "cluster: founded"
                 : "cluster: it already exists, so this node joins it with an empty directory");
    MapAgent& agent = membership_->agent();
    if (!agent.map())
      static_cast<void>(agent.offer(cluster::first_map(founding_.document(), configured_, node_.layouts().layout())));
  }
  tell_lives();
  const Founding::Messages messages = founding_.take_messages();
  for (const std::string& name : messages.receivers) send(states_.find(name).value(), messages.bytes);
}

// ---- links

void Peers::send(unsigned node, std::string_view messages, cluster::Link::Lane lane) {
  if (messages.empty() || !states_.connected(node)) return;
  resp::OutputBuffer* const out = links_->begin(nodes_.all[node].name, lane);
  if (out != nullptr) out->append(messages);
}

// Worker 0 has other messages on the links, which keep their place and share the system call.
void Peers::flush(Worker& worker) {
  std::vector<uint64_t>& reported = reported_[worker.index()];
  worker.outbox().flush([&](unsigned node, cluster::Lanes& messages) {
    if (reported.size() <= node) reported.resize(node + 1);
    if (const uint64_t synced = worker.journal().synced(); std::exchange(reported[node], synced) != synced) {
      resp::OutputBuffer progress;
      gate_.write_progress(progress);
      if (!progress.empty()) messages.urgent.insert(0, progress.view());
    }
    if (worker.index() == 0) {
      if (states_.connected(node)) links_->append(nodes_.all[node].name, messages);
    } else if (!links_->send_now(states_.names()[node], messages)) {
      node_.worker(0).wake();
    }
  });
  if (worker.index() == 0) links_->flush();
}

void Peers::announce_to(const std::string& name) {
  resp::OutputBuffer* const out = links_->begin(name, cluster::Link::Lane::kUrgent);
  if (out != nullptr) out->append(compatibility_.announcement());
}

void Peers::refresh_compatibility() {
  links_->set_relaying(node_.worker(0).settings().cluster_relay);
  if (!compatibility_.refresh(node_.worker(0).settings())) return;
  for (const std::string& name : states_.names()) {
    if (name != nodes_.me) announce_to(name);
  }
  gossip_.refresh();
  clock_guard_.start();
  clock_guard_.tick();
}

void Peers::on_up(unsigned node) {
  if (!lets_peer_begin_[node]) announce_to(states_.names()[node]);
}

void Peers::take_version(unsigned node, std::span<const std::string_view> words) {
  const std::string& name = states_.names()[node];
  WordReader in(words.subspan(1));
  if (const auto supported = in.number<ProtocolVersion>(); in.ok() && supported < kOldestProtocol)
    return refuse_old_release(name, supported);
  if (const Result<> compatible = compatibility_.receive_version(node, words); !compatible)
    return links_->reset(name, compatible.error().message);
  if (lets_peer_begin_[node]) announce_to(name);
  lets_peer_begin_[node] = false;
  refresh_compatibility();
  if (!states_.connected(node)) accept_peer(node);
}

// Until the link is shared, other workers lose their messages to the node.
void Peers::accept_peer(unsigned node) {
  is_new_ = false;
  links_->share(states_.names()[node]);
  states_.set_connected(node, true);
  clock_guard_.peer_connected(node);
  announce_link(node_, node, true);
  node_.worker(0).publication_relay().link_changed(node);
  gossip_.greet(states_.names()[node]);
  log_info("cluster: connected to " + nodes_.all[node].name);
  membership_->agent().peer_connected(nodes_.all[node].name);
  if (founds_with(node)) founding_.up(nodes_.all[node].name);
  advance_founding();
  node_.worker(0).post_to_all([node](Worker& worker) { worker.executor().on_peer_connected(node); });
}

// A peer that refuses this node's version may close the link before it has sent its own. Then it speaks first on the
// next link, so that both nodes learn the reason. Only the node with the higher name waits, or both might.
void Peers::on_down(unsigned node) {
  if (!states_.connected(node)) {
    lets_peer_begin_[node] = !lets_peer_begin_[node] && states_.names()[node] < nodes_.me;
    return;
  }
  compatibility_.peer_lost(node);
  states_.set_connected(node, false);
  announce_link(node_, node, false);
  node_.worker(0).publication_relay().link_changed(node);
  log_info("cluster: lost the connection to " + nodes_.all[node].name);
  membership_->agent().peer_lost(nodes_.all[node].name);
  if (founds_with(node)) founding_.down(nodes_.all[node].name);
  tell_lives();
  advance_founding();
  node_.worker(0).post_to_all([node](Worker& worker) { worker.executor().on_peer_lost(node); });
}

// A peer counts as connected once it has stated its version, which is its first message.
void Peers::on_message(unsigned node, std::span<const std::string_view> words) {
  if (!words.empty() && words[0] == cluster::kVersionMessage) return take_version(node, words);
  if (!states_.connected(node)) return links_->reset(states_.names()[node], "it has not stated its protocol version");
  if (const Result<> taken = route_peer_message(node_.worker(0), node, words); !taken)
    reject_message(node, taken.error());
}

void Peers::refuse_old_release(const std::string& name, ProtocolVersion supported) {
  links_->reset(name, "it runs release 0." + std::to_string(supported) + ", which is too old: upgrade " + name);
  if (!is_new_) return;
  Error reason = old_release_error(name, supported);
  reason.message += ". Empty this node's directory before you start an earlier release on it";
  node_.exit_with(std::move(reason));
}

void Peers::reject_message(unsigned node, const Error& error) {
  if (error.code == ErrorCode::kNotFound) return;  // from a newer release
  log_warning("cluster: " + nodes_.all[node].name + " sent something that makes no sense: " + error.message);
  links_->reset(nodes_.all[node].name, error.message);
}

// A removed node may still have a link, also under a name that a new member has taken. In a handover the gate drops the
// status message that would lift the fence.
bool Peers::is_fenced(unsigned node) {
  return lives_[node] == consensus::kNoPeer && membership_->has_stored_map() &&
         (nodes_.all[node].removed || !gate_.in_handover(nodes_.all[node].name));
}

Result<> Peers::take_map(unsigned node, std::span<const std::string_view> words) {
  next_map_tick_ms_ = 0;
  Result<> taken = membership_->agent().receive(states_.names()[node], words);
  tell_lives();
  return taken;
}

Result<> Peers::take_founding(unsigned node, std::span<const std::string_view> words) {
  if (!founds_with(node)) return {};
  if (Result<> received = founding_.receive(nodes_.all[node].name, words); !received) return received;
  advance_founding();
  return {};
}

}  // namespace capstan
