#include "server/node/worker/peer_messages.h"

#include "cluster/net/words.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/executor.h"
#include "server/execution/forwarding/call_batches.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/map_agent.h"
#include "server/node/node.h"
#include "server/node/repair_requests.h"
#include "server/node/sentinel/leader_watch.h"
#include "server/node/sentinel/sentinel_users.h"
#include "server/node/sentinel/subscriber_counts.h"
#include "server/node/worker/publication_relay.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/replication/loss_survey.h"
#include "server/shard/eviction/evictor.h"
#include "server/shard/quorums/quorum_links.h"

namespace capstan::peer_messages {
namespace {

struct Message {
  Worker& worker;
  unsigned node;
  std::span<const std::string_view> words;
  uint64_t target = 0;  // the third word, if the route depends on it
  // The owner of the words of a large message, if this worker has taken it from the link.
  const SharedBytes* storage = nullptr;

  ShardId shard() const { return static_cast<ShardId>(target); }
  const std::string& sender() const { return worker.node().peer_states().names()[node]; }
  Peers& peers() const { return *worker.node().peers(); }
  Error malformed() const { return {ErrorCode::kInvalid, "a malformed " + std::string(words[0]) + " message"}; }
};
using In = const Message&;
using Handler = Result<> (*)(In);

void run_posted(Handler handler, In in) {
  const Result<> taken = handler(in);
  if (taken) return;
  in.worker.post(
      0, [node = in.node, error = taken.error()](Worker& first) { first.node().peers()->reject_message(node, error); });
}

void post_to(unsigned index, Handler handler, In in) {
  if (in.storage != nullptr) [[unlikely]] {
    return in.worker.post(
        index, [handler, node = in.node, words = in.words, target = in.target, storage = *in.storage](Worker& worker) {
          run_posted(handler, {worker, node, words, target, &storage});
        });
  }
  in.worker.post(index, [handler, node = in.node, target = in.target, kept = OwnedArguments(in.words)](Worker& worker) {
    run_posted(handler, {worker, node, kept.words(), target});
  });
}

Result<> pass_to(uint64_t index, Handler handler, In in) {
  if (index == 0) return handler(in);
  if (index >= in.worker.node().workers()) return in.malformed();
  post_to(static_cast<unsigned>(index), handler, in);
  return {};
}

// ---- handlers

Result<> take_raft(In in) {
  cluster::ShardMessage decoded;
  Result<> done = cluster::decode_message(in.words, decoded);
  if (!done) return done;
  // The Raft log keeps a large entry in the buffer in which it has arrived. No other entry shares its message.
  SharedBytes record;
  if (in.storage != nullptr && decoded.message.entries.size() == 1) {
    consensus::Entry& entry = decoded.message.entries.front();
    record = in.storage->slice(entry.record);
    entry.shared = &record;
  }
  in.worker.executor().shards().receive_raft(in.node, decoded.shard, decoded.message);
  return {};
}

// Worker 0 passes the items of other workers on, each as a batch of its own.
Result<> take_raft_items(In in) {
  cluster::ShardMessage decoded;
  for (std::string_view rest = in.words.back(); !rest.empty();) {
    Decoder items(rest);
    const Result<> done = cluster::decode_batch_item(items, decoded);
    const std::string_view item = rest.substr(0, rest.size() - items.remaining());
    rest.remove_prefix(item.size());
    if (!done && done.error().code == ErrorCode::kNotFound) continue;
    if (!done) return done.error();
    if (const unsigned owner = in.worker.host().owner(decoded.shard); owner != in.worker.index()) {
      post_to(owner, take_raft_items, {in.worker, in.node, {&item, 1}});
    } else {
      in.worker.executor().shards().receive_raft(in.node, decoded.shard, decoded.message);
    }
  }
  return {};
}

Result<> take_raft_batch(In in) { return in.words.size() == 5 ? take_raft_items(in) : in.malformed(); }

// A call may be large, so worker 0 decodes it, frees the message, and passes the task on without another copy.
Result<> take_call(In in) {
  Result<std::unique_ptr<Task>> task = decode_call(in.words, in.worker.monotonic_now_ms());
  if (!task && task.error().code == ErrorCode::kNotFound) {
    encode_unsupported(in.words[2], in.peers().nodes().me, in.worker.outbox().to_peer(in.node));
    return {};
  }
  if (!task) return task.error();
  static_cast<void>(in.peers().take_large_message());
  const unsigned owner = in.worker.host().owner((*task)->shard);
  auto submit = [node = in.node, call = std::move(*task)](Worker& worker) mutable {
    worker.executor().on_call(node, std::move(call));
  };
  owner == 0 ? submit(in.worker) : in.worker.post(owner, std::move(submit));
  return {};
}

Result<> take_answer(In in) {
  const Result<Answer> answer = decode_answer(in.words);
  if (!answer) return answer.error();
  in.worker.executor().on_answer(in.node, *answer);
  return {};
}

Result<> take_unblock(In in) {
  const Result<UnblockRequest> request = decode_unblock(in.words);
  if (!request) return request.error();
  in.worker.executor().unblock_call(in.node, request->id, request->how);
  return {};
}

// During a split or merge, the shard may not be open here.
Result<> take_for_replica(In in) {
  if (in.words.size() < 4) return in.malformed();
  if (in.worker.executor().shard(in.shard()) == nullptr) return {};
  if (in.words[0] != kTrackingMessage) return in.worker.executor().on_replica_message(in.node, in.shard(), in.words);
  in.worker.host().tracking().relay().receive(in.node, in.shard(), in.words);
  return {};
}

Result<> take_repair(In in) {
  const auto message = in.worker.requests().count(kRepairMessage) > 0 ? read_repair_message(in.words) : std::nullopt;
  return message && take_repair_answer(in.worker, in.sender(), *message) ? Result<>() : take_for_replica(in);
}

Result<> take_leads(In in) {
  WordReader rest(in.words.subspan(3));
  const auto term = rest.number<consensus::Term>();
  if (!rest.ok()) return in.malformed();
  in.worker.executor().on_leads(in.node, in.shard(), term);
  return {};
}

// A former leader does not pass the request on. The sender repeats it if necessary.
Result<> take_transfer(In in) {
  if (in.words.size() < 4) return in.malformed();
  if (!in.worker.executor().shards().leads(in.shard())) return {};
  if (const Result<> begun = in.worker.transfer(in.shard(), in.words[3]); !begun)
    log_info("shard " + std::to_string(in.shard()) + ": " + begun.error().message);
  return {};
}

Result<> take_failover(In in) {
  const Result<> begun = in.worker.leader_watch().fail_over_to(in.peers().nodes().me);
  if (!begun) log_warning("SENTINEL FAILOVER: " + begun.error().message);
  return {};
}

Result<> take_calls(In in) { return in.worker.executor().on_calls(in.node, in.words); }
Result<> take_answers(In in) { return in.worker.executor().on_answers(in.node, in.words); }
Result<> take_founding(In in) { return in.peers().take_founding(in.node, in.words); }
Result<> take_map(In in) { return in.peers().take_map(in.node, in.words); }
Result<> take_publication(In in) { return in.worker.publication_relay().receive(in.node, in.words); }
Result<> take_subscribers(In in) { return receive_subscribers_message(in.worker, in.sender(), in.words); }
Result<> take_survey(In in) { return in.worker.node().observer().receive(in.sender(), in.words); }
Result<> take_role(In in) { return in.worker.leader_watch().roles().receive(in.sender(), in.words); }
Result<> take_sentinel_user(In in) { return receive_sentinel_user_message(in.worker, in.sender(), in.words); }
Result<> take_gossip(In in) { return in.peers().gossip().receive(in.sender(), in.words); }
Result<> take_load(In in) { return in.worker.node().layouts().loads().receive(in.sender(), in.words); }
Result<> take_clock(In in) { return in.peers().clock_guard().receive(in.node, in.words); }
Result<> take_policies(In in) { return in.peers().compatibility().receive_policies(in.node, in.words); }
Result<> take_request_limit(In in) { return in.peers().compatibility().receive_request_limit(in.node, in.words); }

// ---- the table

// The last three go by the third word.
enum Route : uint8_t { kFirstWorker, kAllWorkers, kByShard, kByWorker, kByCall };

enum Trait : uint8_t {
  kStrict = 1,    // another version is an error, and is not just ignored
  kFenced = 2,    // see Peers::is_fenced()
  kDeferred = 4,  // on worker 0 too, it follows the posted news of the link
};

struct MessageType {
  std::string_view name;
  std::string_view version;
  Route route;
  Handler handler;
  unsigned traits = 0;
};

// The frequent ones come first. Receivers always accept a message; senders wait for its Capability, if it has one.
constexpr MessageType kTypes[] = {
    {cluster::kRaftBatchMessage, "1", kFirstWorker, take_raft_batch, kStrict | kFenced},
    {cluster::kRaftMessage, "1", kByShard, take_raft, kStrict | kFenced},
    {kCallsMessage, "1", kByShard, take_calls, kStrict},
    {kAnswersMessage, "1", kByWorker, take_answers, kStrict},
    {kCommitMessage, "1", kByShard, take_for_replica, kFenced},
    {kCallMessage, "1", kFirstWorker, take_call, kStrict},
    {kAnswerMessage, "1", kByCall, take_answer, kStrict},
    {kWritersMessage, kWritersVersion, kByShard, take_for_replica, kFenced},
    {kQuorumMessage, kQuorumMessageVersion, kByShard, take_for_replica, kFenced},
    {kReadIndexMessage, "1", kByShard, take_for_replica, kFenced},
    {kAnsweredMessage, "1", kByShard, take_for_replica, kFenced},
    {kWindowMessage, "1", kByShard, take_for_replica, kFenced},
    {kRebuildMessage, kRebuildVersion, kByShard, take_for_replica, kFenced},
    {kReadsMessage, "1", kByShard, take_for_replica, kFenced},
    {kBarrierMessage, "1", kByShard, take_for_replica, kFenced},
    {kRepairMessage, kRepairVersion, kByShard, take_repair, kFenced},
    {kCatchUpMessage, "1", kByShard, take_for_replica, kFenced},
    {kLossesMessage, kLossesVersion, kByShard, take_for_replica, kFenced},
    {kTrackingMessage, "1", kByShard, take_for_replica},
    {kLeadsMessage, "1", kByShard, take_leads, kFenced | kDeferred},
    {kTransferMessage, "1", kByShard, take_transfer, kDeferred},
    {kUnblockMessage, "1", kAllWorkers, take_unblock, kStrict},
    {kPublishMessage, "1", kFirstWorker, take_publication},
    {kPubSubMessage, "1", kFirstWorker, take_publication},
    {cluster::Founding::kFoundingMessage, "1", kFirstWorker, take_founding, kStrict},
    {kMapMessage, kMapMessageVersion, kFirstWorker, take_map},
    {kSubscribersMessage, "1", kFirstWorker, take_subscribers},
    {kSurveyMessage, "1", kFirstWorker, take_survey},
    {kFailoverMessage, "1", kFirstWorker, take_failover},
    {kRoleMessage, "1", kFirstWorker, take_role},
    {kSentinelUserMessage, "1", kFirstWorker, take_sentinel_user},
    {kGossipMessage, "1", kFirstWorker, take_gossip},
    {kLoadMessage, "1", kFirstWorker, take_load},
    {kClockMessage, "1", kFirstWorker, take_clock},
    {kPoliciesMessage, "1", kFirstWorker, take_policies},
    {kRequestLimitMessage, "1", kFirstWorker, take_request_limit},
};

Result<> dispatch(const MessageType& type, Message in) {
  if (type.route == kFirstWorker) return type.handler(in);
  const SharedBytes storage = in.peers().take_large_message();
  if (!storage.empty()) in.storage = &storage;
  if (type.route == kAllWorkers) {
    Result<> taken = type.handler(in);
    for (unsigned i = 1; taken && i < in.worker.node().workers(); ++i) post_to(i, type.handler, in);
    return taken;
  }
  WordReader rest(in.words.subspan(2));
  in.target = type.route == kByShard ? rest.number<ShardId>() : rest.number<uint64_t>();
  if (!rest.ok()) return in.malformed();
  if (type.route != kByShard)
    return pass_to(type.route == kByCall ? calling_worker(in.target) : in.target, type.handler, in);
  const unsigned owner = in.worker.host().owner(in.shard());
  if ((type.traits & kDeferred) == 0) return pass_to(owner, type.handler, in);
  post_to(owner, type.handler, in);
  return {};
}

Result<> take(In in) {
  if (in.words.empty()) return Error{ErrorCode::kInvalid, "an empty message"};
  const MessageType* const type = std::ranges::find(kTypes, in.words[0], &MessageType::name);
  if (type == std::end(kTypes) || ((type->traits & kFenced) != 0 && in.peers().is_fenced(in.node))) return {};
  if (in.words.size() > 1 && in.words[1] == type->version) return dispatch(*type, in);
  if (in.words.size() > 1 && (type->traits & kStrict) == 0) return {};
  return Error{ErrorCode::kInvalid,
               "malformed " + std::string(type->name) + ": its version is not " + std::string(type->version)};
}

}  // namespace
}  // namespace capstan::peer_messages

namespace capstan {

Result<> route_peer_message(Worker& first, unsigned node, std::span<const std::string_view> words) {
  return peer_messages::take({first, node, words});
}

}  // namespace capstan
