#include "server/node/worker/peers.h"

#include <algorithm>
#include <random>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "base/identity_tag.h"
#include "cluster/net/message_codec.h"
#include "cluster/net/words.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/call_batches.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/map_startup.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/process/log.h"
#include "server/replication/loss_survey.h"
#include "server/shard/eviction/evictor.h"
#include "server/shard/quorums/quorum_links.h"
#include "server/table/owned_arguments.h"

namespace capstan {
namespace {

using cluster::Founding;
using cluster::Identity;

uint64_t random_word() {
  std::random_device source;
  return uint64_t{source()} << 32 | source();
}

// The link stays, so that nothing in flight is lost if the node resumes.
void replace_frozen_leader(Node& node, const std::string& name) {
  log_info("cluster: " + name + " seems frozen: it sends no keepalives");
  for (unsigned i = 0; i < node.workers(); ++i) {
    node.worker(0).post(i, [name](Worker& worker) {
      for (const auto& shard : worker.executor().shards()) shard->driver().suspect_leader(name, boot_ns());
    });
  }
}

void excuse_silence(Worker& worker, absl::FunctionRef<bool(const std::string& node)> is_excused) {
  for (const auto& shard : worker.executor().shards()) shard->driver().excuse_silence(is_excused, boot_ns());
}

void wait_for_computing_peer(Node& node, const std::string& name) {
  for (unsigned i = 0; i < node.workers(); ++i) {
    node.worker(0).post(i, [name](Worker& worker) {
      excuse_silence(worker, [&name](const std::string& member) { return member == name; });
    });
  }
}

// The limit ends the leadership of a worker that loops for ever.
cluster::LoopMonitor make_loop_monitor(const Settings& settings) {
  constexpr int64_t kStallTimeoutsPerComputation = 20;
  return {settings.io_threads, std::max(settings.stall_timeout_ms / 4, 2 * Worker::kTickMs),
          kStallTimeoutsPerComputation * settings.stall_timeout_ms};
}

cluster::LinksOptions reporting_computations(cluster::LinksOptions options, cluster::LoopMonitor& loops) {
  options.computing = [&loops] { return loops.sample(monotonic_ms()); };
  return options;
}

// Each worker hears of it before the link's next message, which worker 0 handles at once.
void reset_tracking(Node& node, unsigned peer) {
  const auto reset = [peer](Worker& worker) { worker.host().tracking().relay().link_changed(peer); };
  reset(node.worker(0));
  for (unsigned i = 1; i < node.workers(); ++i) node.worker(0).post(i, reset);
}

Result<> receive_raft(Worker& owner, unsigned node, std::span<const std::string_view> words) {
  cluster::ShardMessage decoded;
  if (Result<> done = cluster::decode_message(words, decoded); !done) return done;
  owner.executor().shards().receive_raft(node, decoded.shard, decoded.message);
  return {};
}

Result<> receive_raft_item(Worker& owner, unsigned node, std::span<const std::string_view> item) {
  cluster::ShardMessage decoded;
  Decoder in(item[0]);
  if (Result<> done = cluster::decode_batch_item(in, decoded); !done) return done;
  owner.executor().shards().receive_raft(node, decoded.shard, decoded.message);
  return {};
}

Result<> receive_batch(Worker& worker, unsigned node, std::span<const std::string_view> words) {
  Executor& executor = worker.executor();
  return words[0] == kCallsMessage ? executor.on_calls(node, words) : executor.on_answers(node, words);
}

}  // namespace

Result<std::unique_ptr<Peers>> Peers::open(Node& node, const cluster::Nodes& nodes, std::string directory) {
  Result<cluster::LinksOptions> options = links_options(*node.settings());
  if (!options) return options.error();
  const Result<std::optional<Identity>> stored = load_identity(*node.settings());
  if (!stored) return stored.error();
  Identity identity = stored->value_or(Identity());
  if (!*stored) {
    identity.life = with_identity_tag(random_word());
    if (Result<> saved = store_identity(*node.settings(), identity); !saved) return saved.error();
  }
  const Result<ProtocolVersion> version = PeerCompatibility::load_version(directory);
  if (!version) return version.error();
  return std::unique_ptr<Peers>(
      new Peers(node, nodes, std::move(*options), std::move(directory), std::move(identity), *version));
}

Peers::Peers(Node& node, cluster::Nodes nodes, cluster::LinksOptions options, std::string directory,
             cluster::Identity identity, ProtocolVersion version)
    : node_(node),
      configured_(std::move(nodes)),
      nodes_(configured_),
      states_(node.peer_states()),
      founding_(configured_, std::move(identity)),
      state_(founding_.state()),
      compatibility_(states_, states_.find(nodes_.me).value(), std::move(directory), version),
      version_known_(PeerStates::kCapacity),
      lives_(PeerStates::kCapacity, consensus::kNoPeer),
      loops_(make_loop_monitor(*node.settings())),
      links_(nodes_, reporting_computations(std::move(options), loops_),
             gate_.wrap({.up = [this](const std::string& name) { on_up(states_.find(name).value()); },
                         .down = [this](const std::string& name) { on_down(states_.find(name).value()); },
                         .message =
                             [this](const std::string& name, std::span<const std::string_view> words) {
                               on_message(states_.find(name).value(), words);
                             },
                         .report = [](const std::string& what) { log_info("cluster: " + what); },
                         .guest = std::bind_front(&Peers::answer_guest, this),
                         .frozen = [this](const std::string& name) { replace_frozen_leader(node_, name); },
                         .computing = [this](const std::string& name) { wait_for_computing_peer(node_, name); }}),
             random_word()),
      membership_(std::make_unique<Membership>(node, nodes_, links_, founding_.own())) {}

Peers::~Peers() = default;

std::vector<std::string> Peers::answer_guest(const cluster::Guest& guest, std::span<const std::string_view> request) {
  return request[0] == kMapMessage ? membership_->answer_guest(guest, request) : gossip_.answer_guest(guest, request);
}

// ---- who the nodes are

Result<> Peers::start() {
  if (configured_.seeds.empty()) save_founding();  // a cluster of one node is founded at once
  Result<std::optional<cluster::ClusterMap>> map = starting_map(node_, founding_.document(), founding_.own());
  if (!map) return map.error();
  const auto is_single = [](const auto& shard) { return shard.second.replicas.size() == 1; };
  const bool only_copy = node_.settings()->forced_survivors ||
                         (*map && std::any_of((*map)->shards.begin(), (*map)->shards.end(), is_single));
  if (Result<> started = membership_->start(std::move(*map)); !started) return started;
  founds_ = !membership_->has_stored_map();
  if (!founds_) compatibility_.require(first_version(Capability::kClusterMap));
  compatibility_.refresh(*node_.settings());
  for (unsigned i = 0; i < node_.workers(); ++i)
    node_.worker(i).lifecycle().set_protocol_version(compatibility_.version());
  if (Result<> started = gate_.start(links_, founding_.own(), only_copy); !started) return started;
  if (Result<> started = links_.start(node_.worker(0).base()); !started) return started;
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
  tell_lives();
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
    for (unsigned i = 0; i < node_.workers(); ++i) {
      node_.worker(0).post(i, [node, life](Worker& worker) { worker.executor().shards().set_incarnation(node, life); });
    }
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
    log_info(state_ == Founding::State::kFounded ? "cluster: founded"
                                                 : "cluster: it was founded without this disk, which joins it");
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
  if (!states_.connected(node)) return;
  resp::OutputBuffer* const out = links_.begin(nodes_.all[node].name, lane);
  if (out == nullptr) return;
  gate_.report_progress(nodes_.all[node].name, *out);
  out->append(messages);
}

void Peers::look_at_backlogs() {
  for (unsigned node = 0; node < states_.names().size(); ++node) {
    const bool crowded = links_.crowded(states_.names()[node]);
    if (states_.crowded(node) == crowded) continue;
    states_.set_crowded(node, crowded);
    if (!crowded || supports(compatibility_.version(), Capability::kSharedSubscriptions)) continue;
    log_warning("cluster: " + states_.names()[node] + " does not keep up: until it does, it is sent no publications");
  }
}

void Peers::announce_to(const std::string& name) {
  resp::OutputBuffer* const out = links_.begin(name, cluster::Link::Lane::kUrgent);
  if (out != nullptr) out->append(compatibility_.announcement());
}

void Peers::refresh_compatibility() {
  links_.set_relaying(node_.worker(0).settings().cluster_relay &&
                      supports(compatibility_.version(), Capability::kRelays));
  if (!compatibility_.refresh(node_.worker(0).settings())) return;
  for (const std::string& name : states_.names()) {
    if (name != nodes_.me) announce_to(name);
  }
  gossip_.refresh();
  for (unsigned i = 0; i < node_.workers(); ++i) {
    node_.worker(0).post(
        i, [version = compatibility_.version()](Worker& worker) { worker.lifecycle().set_protocol_version(version); });
  }
}

// Once newer messages are in use, the peer gets none until it has stated its version.
void Peers::on_up(unsigned node) {
  version_known_[node] = false;
  announce_to(states_.names()[node]);
  if (compatibility_.version() == kOldestProtocol) accept_peer(node);
}

Result<> Peers::take_version(unsigned node, std::span<const std::string_view> words) {
  if (Result<> compatible = compatibility_.receive_version(node, words); !compatible) return compatible;
  version_known_[node] = true;
  refresh_compatibility();
  if (!states_.connected(node)) accept_peer(node);
  return {};
}

void Peers::accept_peer(unsigned node) {
  states_.set_connected(node, true);
  reset_tracking(node_, node);
  node_.worker(0).publication_relay().link_changed(node);
  gossip_.greet(states_.names()[node]);
  log_info("cluster: connected to " + nodes_.all[node].name);
  membership_->agent().peer_connected(nodes_.all[node].name);
  if (founds_with(node)) founding_.up(nodes_.all[node].name);
  advance_founding();
  for (unsigned i = 0; i < node_.workers(); ++i) {
    node_.worker(0).post(i, [node](Worker& worker) { worker.executor().on_peer_connected(node); });
  }
}

void Peers::on_down(unsigned node) {
  if (!states_.connected(node)) return;
  compatibility_.peer_lost(node);
  states_.set_connected(node, false);
  reset_tracking(node_, node);
  node_.worker(0).publication_relay().link_changed(node);
  log_info("cluster: lost the connection to " + nodes_.all[node].name);
  membership_->agent().peer_lost(nodes_.all[node].name);
  if (founds_with(node)) founding_.down(nodes_.all[node].name);
  tell_lives();
  advance_founding();
  for (unsigned i = 0; i < node_.workers(); ++i) {
    node_.worker(0).post(i, [node](Worker& worker) { worker.executor().on_peer_lost(node); });
  }
}

void Peers::on_message(unsigned node, std::span<const std::string_view> words) {
  const bool states_version = !words.empty() && words[0] == cluster::kVersionMessage;
  if (states_version || !version_known_[node]) {
    if (const Result<> taken = take_version(node, words); !taken)
      return links_.reset(states_.names()[node], taken.error().message);
    if (states_version) return;
  }
  if (const Result<> taken = take_message(node, words); !taken) reject_message(node, taken.error());
}

void Peers::reject_message(unsigned node, const Error& error) {
  if (error.code == ErrorCode::kNotFound) return;  // from a newer release
  log_warning("cluster: " + nodes_.all[node].name + " sent something that makes no sense: " + error.message);
  links_.reset(nodes_.all[node].name, error.message);
}

// ---- messages

// Every message but the version announcement has a row here. During a split or merge, one may name a shard that is not
// open here; its worker then ignores the message, or refuses the call.
const Peers::MessageType* Peers::find_message_type(std::string_view name) {
  static constexpr MessageType kTypes[] = {
      {cluster::kRaftBatchMessage, "1", first_version(Capability::kBatches), &Peers::take_raft_batch,
       OtherVersion::kResetLink},
      {cluster::kRaftMessage, "1", kOldestProtocol, &Peers::take_raft, OtherVersion::kResetLink},
      {kCallsMessage, "1", first_version(Capability::kBatches), &Peers::take_batch, OtherVersion::kResetLink},
      {kAnswersMessage, "1", first_version(Capability::kBatches), &Peers::take_batch, OtherVersion::kResetLink},
      {kCallMessage, "1", kOldestProtocol, &Peers::take_call, OtherVersion::kResetLink},
      {kAnswerMessage, "1", kOldestProtocol, &Peers::take_answer, OtherVersion::kResetLink},
      {kUnblockMessage, "1", kOldestProtocol, &Peers::take_unblock, OtherVersion::kResetLink},
      {kWindowMessage, "1", first_version(Capability::kReplyLimits), &Peers::take_for_replica, OtherVersion::kIgnore},
      {Founding::kFoundingMessage, "1", kOldestProtocol, &Peers::take_founding, OtherVersion::kResetLink},
      {kMapMessage, kMapMessageVersion, first_version(Capability::kClusterMap), &Peers::take_map,
       OtherVersion::kIgnore},
      {kWritersMessage, kWritersVersion, kOldestProtocol, &Peers::take_for_replica, OtherVersion::kIgnore},
      {kRebuildMessage, kRebuildVersion, kOldestProtocol, &Peers::take_for_replica, OtherVersion::kIgnore},
      {kPublishMessage, "1", kOldestProtocol, &Peers::take_publication, OtherVersion::kIgnore},
      {kPubSubMessage, "1", first_version(Capability::kSharedSubscriptions), &Peers::take_publication,
       OtherVersion::kIgnore},
      {kSubscribersMessage, "1", first_version(Capability::kSentinelRequests), &Peers::take_subscribers,
       OtherVersion::kIgnore},
      {kSurveyMessage, "1", first_version(Capability::kSurveys), &Peers::take_survey, OtherVersion::kIgnore},
      {kTrackingMessage, "1", first_version(Capability::kTracking), &Peers::take_for_replica, OtherVersion::kIgnore},
      {kReadsMessage, "1", first_version(Capability::kSharedReads), &Peers::take_for_replica, OtherVersion::kIgnore},
      {kReadIndexMessage, "1", first_version(Capability::kFollowerReads), &Peers::take_for_replica,
       OtherVersion::kIgnore},
      {kBarrierMessage, "1", first_version(Capability::kShutdownBarrier), &Peers::take_for_replica,
       OtherVersion::kIgnore},
      {kFailoverMessage, "1", first_version(Capability::kSentinelRequests), &Peers::take_failover,
       OtherVersion::kIgnore},
      {kRoleMessage, "1", first_version(Capability::kRoleArbitration), &Peers::take_role, OtherVersion::kIgnore},
      {kTransferMessage, "1", kOldestProtocol, &Peers::take_transfer, OtherVersion::kIgnore},
      {kLeadsMessage, "1", kOldestProtocol, &Peers::take_leads, OtherVersion::kIgnore},
      {kQuorumMessage, kQuorumMessageVersion, first_version(Capability::kQuorums), &Peers::take_for_replica,
       OtherVersion::kIgnore},
      {kGossipMessage, "1", first_version(Capability::kGossip), &Peers::take_gossip, OtherVersion::kIgnore},
      {kRepairMessage, kRepairVersion, first_version(Capability::kMerkleRepair), &Peers::take_for_replica,
       OtherVersion::kIgnore},
      {kLossesMessage, kLossesVersion, first_version(Capability::kLossSurveys), &Peers::take_for_replica,
       OtherVersion::kIgnore},
      {kLoadMessage, "1", first_version(Capability::kSlotTransfers), &Peers::take_load, OtherVersion::kIgnore},
      {kPoliciesMessage, "1", first_version(Capability::kPolicyDigests), &Peers::take_policies, OtherVersion::kIgnore},
  };
  static_assert(std::all_of(std::begin(kTypes), std::end(kTypes),
                            [](const MessageType& type) { return type.since <= kNewestProtocol; }));
  for (const MessageType& type : kTypes) {
    if (type.name == name) return &type;
  }
  return nullptr;
}

Result<> Peers::take_message(unsigned node, std::span<const std::string_view> words) {
  if (words.empty()) return Error{ErrorCode::kInvalid, "an empty message"};
  const MessageType* const type = find_message_type(words[0]);
  if (type == nullptr) return {};  // from a newer release
  // A removed node may still have a link, also under a name that a new member has taken. Its replicas are fenced off.
  // In a handover the gate drops the status message that would lift the fence.
  if (lives_[node] == consensus::kNoPeer && membership_->has_stored_map() && type->name != kTrackingMessage &&
      (nodes_.all[node].removed || !gate_.in_handover(nodes_.all[node].name))) {
    const auto handler = type->handler;
    if (handler == &Peers::take_raft || handler == &Peers::take_raft_batch || handler == &Peers::take_for_replica ||
        handler == &Peers::take_leads)
      return {};
  }
  if (words.size() > 1 && words[1] == type->version) return (this->*type->handler)(node, words);
  if (words.size() > 1 && type->other_version == OtherVersion::kIgnore) return {};
  return Error{ErrorCode::kInvalid,
               "malformed " + std::string(type->name) + ": its version is not " + std::string(type->version)};
}

Result<> Peers::take_policies(unsigned node, std::span<const std::string_view> words) {
  return compatibility_.receive_policies(node, words);
}

Result<> Peers::take_load(unsigned node, std::span<const std::string_view> words) {
  return node_.layouts().loads().receive(states_.names()[node], words);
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

Result<> Peers::take_publication(unsigned node, std::span<const std::string_view> words) {
  return node_.worker(0).publication_relay().receive(node, words);
}

Result<> Peers::take_gossip(unsigned node, std::span<const std::string_view> words) {
  return gossip_.receive(states_.names()[node], words);
}

Result<> Peers::take_subscribers(unsigned node, std::span<const std::string_view> words) {
  return node_.worker(0).subscriber_counts().receive(nodes_.all[node].name, words);
}

Result<> Peers::take_survey(unsigned node, std::span<const std::string_view> words) {
  return node_.observer().receive(nodes_.all[node].name, words);
}

Result<> Peers::take_failover(unsigned, std::span<const std::string_view>) {
  const Result<> begun = node_.worker(0).leader_watch().fail_over_to(nodes_.me);
  if (!begun) log_warning("SENTINEL FAILOVER: " + begun.error().message);
  return {};
}

Result<> Peers::take_role(unsigned node, std::span<const std::string_view> words) {
  return node_.worker(0).leader_watch().roles().receive(nodes_.all[node].name, words);
}

Result<> Peers::take_transfer(unsigned, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto shard = in.number<ShardId>();
  const std::string_view to = in.next();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed transfer"};
  node_.worker(0).post(node_.owner(shard).index(), [shard, to = std::string(to)](Worker& worker) {
    // It was asked once; if it does not lead any more, whoever wants it asks again.
    if (!worker.executor().shards().leads(shard)) return;
    if (const Result<> begun = worker.transfer(shard, to); !begun)
      log_info("shard " + std::to_string(shard) + ": " + begun.error().message);
  });
  return {};
}

Result<> Peers::take_leads(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto shard = in.number<ShardId>();
  const auto term = in.number<consensus::Term>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed message of a leader"};
  node_.worker(0).post(node_.owner(shard).index(),
                       [node, shard, term](Worker& worker) { worker.executor().on_leads(node, shard, term); });
  return {};
}

// Between two replicas of a shard: <kind> <version> <shard> …
Result<> Peers::take_for_replica(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto shard = in.number<ShardId>();
  if (!in.ok() || words.size() < 4) return Error{ErrorCode::kInvalid, "a malformed message between replicas"};
  const unsigned owner = node_.owner(shard).index();
  if (owner == 0) return node_.worker(0).receive_for_replica(node, shard, words);
  node_.worker(0).post(owner, [node, shard, kept = OwnedArguments(words)](Worker& worker) {
    const Result<> taken = worker.receive_for_replica(node, shard, kept.words());
    if (!taken) log_warning("cluster: " + taken.error().message);
  });
  return {};
}

Result<> Peers::take_raft(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto shard = in.number<ShardId>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed Raft message"};
  return pass_to_worker(node_.owner(shard).index(), receive_raft, node, words);
}

Result<> Peers::take_raft_batch(unsigned node, std::span<const std::string_view> words) {
  if (words.size() != 5) return Error{ErrorCode::kInvalid, "a malformed batch of Raft messages"};
  cluster::ShardMessage decoded;
  for (std::string_view rest = words.back(); !rest.empty();) {
    Decoder in(rest);
    Result<> done = cluster::decode_batch_item(in, decoded);
    const std::string_view item = rest.substr(0, rest.size() - in.remaining());
    rest.remove_prefix(item.size());
    if (done && node_.owner(decoded.shard).index() == 0) {
      node_.worker(0).executor().shards().receive_raft(node, decoded.shard, decoded.message);
    } else if (done) {
      done = pass_to_worker(node_.owner(decoded.shard).index(), receive_raft_item, node, {&item, 1});
    }
    if (!done && done.error().code != ErrorCode::kNotFound) return done;
  }
  return {};
}

Result<> Peers::take_batch(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto target = in.number<unsigned>();
  const unsigned worker = words[0] == kCallsMessage ? node_.owner(target).index() : target;
  if (!in.ok() || worker >= node_.workers()) return Error{ErrorCode::kInvalid, "a malformed batch"};
  return pass_to_worker(worker, receive_batch, node, words);
}

Result<> Peers::pass_to_worker(unsigned index, Receive receive, unsigned node,
                               std::span<const std::string_view> words) {
  if (index == 0) return receive(node_.worker(0), node, words);
  node_.worker(0).post(index, [this, receive, node, kept = OwnedArguments(words)](Worker& worker) {
    if (const Result<> taken = receive(worker, node, kept.words()); !taken)
      worker.post(0, [this, node, error = taken.error()](Worker&) { reject_message(node, error); });
  });
  return {};
}

Result<> Peers::take_call(unsigned node, std::span<const std::string_view> words) {
  Result<std::unique_ptr<Task>> task = decode_call(words, node_.worker(0).monotonic_now_ms());
  if (!task && task.error().code == ErrorCode::kNotFound) {
    encode_unsupported(words[2], nodes_.me, node_.worker(0).outbox().to_peer(node));
    return {};
  }
  if (!task) return task.error();
  const unsigned owner = node_.owner((*task)->shard).index();
  if (owner == 0) {
    node_.worker(0).executor().on_call(node, std::move(*task));
    return {};
  }
  node_.worker(0).post(owner, [node, call = std::move(*task)](Worker& worker) mutable {
    worker.executor().on_call(node, std::move(call));
  });
  return {};
}

Result<> Peers::take_answer(unsigned node, std::span<const std::string_view> words) {
  Result<Answer> answer = decode_answer(words);
  if (!answer) return answer.error();
  const unsigned caller = calling_worker(answer->id);
  if (caller >= node_.workers()) return Error{ErrorCode::kInvalid, "an answer to a call that nobody made"};
  if (caller == 0) {
    node_.worker(0).executor().on_answer(node, *answer);
    return {};
  }
  node_.worker(0).post(caller, [node, kept = OwnedArguments(words)](Worker& worker) {
    worker.executor().on_answer(node, decode_answer(kept.words()).value());
  });
  return {};
}

// Which worker has the call, only those know.
Result<> Peers::take_unblock(unsigned node, std::span<const std::string_view> words) {
  const Result<UnblockRequest> request = decode_unblock(words);
  if (!request) return request.error();
  node_.worker(0).executor().unblock_call(node, request->id, request->how);  // before the calls that follow it
  for (unsigned i = 1; i < node_.workers(); ++i) {
    node_.worker(0).post(i, [node, request = *request](Worker& worker) {
      worker.executor().unblock_call(node, request.id, request.how);
    });
  }
  return {};
}

}  // namespace capstan
