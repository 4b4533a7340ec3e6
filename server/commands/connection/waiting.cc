// WAIT, WAITAOF and WAITSETTLED: reply when the connection's writes are as safe as was asked for, or when the time is
// over.
#include <algorithm>
#include <map>
#include <memory>
#include <vector>

#include "resp/number.h"
#include "server/admin/every_worker.h"
#include "server/client/connection.h"
#include "server/client/script_services.h"
#include "server/client/shard_calls.h"
#include "server/commands/data/common/arguments.h"
#include "server/execution/executor.h"
#include "server/node/node.h"

namespace capstan {
namespace {

bool in_script(const Session& session) { return session.id == ScriptServices::kClient; }

// Nothing blocks inside a script or EXEC. In EXEC, the place of the reply is already reserved.
bool in_transaction(const Session& session) {
  return in_script(session) || session.reply_address.place < session.connection.next_place();
}

// nullopt: the error is replied. 0: no end.
std::optional<int64_t> timeout_argument(Call& call, size_t index) {
  const std::optional<int64_t> timeout_ms = resp::parse_integer(call.args[index]);
  if (!timeout_ms || *timeout_ms > INT64_MAX - call.now_ms) {
    reply_error(call, "ERR timeout is not an integer or out of range");
    return std::nullopt;
  }
  if (*timeout_ms >= 0) return timeout_ms;
  reply_error(call, "ERR timeout is negative");
  return std::nullopt;
}

// A command that asks the shards until it is satisfied, times out or is unblocked. Subclasses write the reply.
class Waiting : public BlockedCommand {
 public:
  Waiting(const Call& call, int64_t timeout_ms) : session_(*call.session), spec_(*call.spec) {
    if (timeout_ms != 0) timeout_.start(timeout_ms, [this] { end(); });
  }

  void unblock(bool with_error, Unblocked done) override {
    resp::OutputBuffer out;
    resp::Writer writer(out, later_.protocol());
    with_error ? writer.error(kUnblockedReply.substr(1)) : write(writer);
    const LaterReply later = later_;
    session_.blocked.reset();  // and with it this
    later.send(out.view());
    done(true);
  }

 protected:
  void end() {
    unblock(false, [](bool) {});
  }
  virtual void write(resp::Writer& writer) = 0;

  Session& session_;
  const CommandSpec& spec_;
  Worker& worker_ = worker_of(session_);
  ShardCalls calls_{session_.host};

 private:
  const LaterReply later_{session_};
  Timer timeout_{worker_.executor().timers()};
};

// How many other nodes certainly hold all that this connection has been answered for, on their disks: of a majority all
// but the one that answered. Single nodes have none.
int64_t certain_replicas(const Session& session) {
  const ShardSet& shards = session.host.executor().shards();
  return shards.placement() != nullptr && !session.wrote_alone ? shards.commit_quorum() - 1 : 0;
}

// How safe writes are, or should be.
struct Copies {
  bool local = false;  // on this node's own disk
  int64_t replicas = 0;
};

enum class Form : uint8_t { kNumber, kPair };  // WAIT's reply, WAITAOF's

void write_copies(resp::Writer& writer, Form form, const Copies& copies) {
  if (form == Form::kPair) {
    writer.array(2);
    writer.integer(copies.local ? 1 : 0);
  }
  writer.integer(copies.replicas);
}

class WaitForCopies : public Waiting {
 public:
  WaitForCopies(const Call& call, int64_t timeout_ms, Form form, const Copies& wanted)
      : Waiting(call, timeout_ms), form_(form), wanted_(wanted) {
    if (form_ == Form::kPair) ask_for_sync();
    if (found_.replicas < wanted_.replicas && worker_.node().peers() != nullptr) ask_leaders();
  }

 protected:
  void write(resp::Writer& writer) override { write_copies(writer, form_, found_); }

 private:
  static constexpr int64_t kPauseMs = 5;
  static constexpr int64_t kPatienceMs = 1000;

  // Every worker's journal: the connection may have written to the shards of any.
  void ask_for_sync() {
    for (unsigned i = 0; i < worker_.node().workers(); ++i) {
      worker_.post(i, [done = syncs_.expect([](Worker&) {}), origin = worker_.index()](Worker& worker) {
        worker.when_synced([done, origin](Worker& synced) { synced.post(origin, done); });
      });
    }
    syncs_.when_answered([this] {
      found_.local = true;
      if (has_enough()) end();
    });
  }

  // Asks all shards, because the connection may have written to any.
  void ask_leaders() {
    const SlotTable& table = worker_.slot_table();
    std::erase_if(shards_, [&table](const auto& known) { return !table.contains(known.first); });
    const RequestOrigin origin{{worker_.index(), 0, session_.id, 0}};
    for (const ShardId shard : table.ids()) {
      calls_.send(make_task(origin, shard, {{.timeout_ms = kPatienceMs}}, spec_, HoldersRequest{shards_[shard].index}),
                  [this](Task& done, std::string_view) { shards_[done.shard] = *done.as<HoldersRequest>(); });
    }
    calls_.when_answered([this] {
      const auto least = std::ranges::min_element(shards_, {}, [](const auto& each) { return each.second.holders; });
      found_.replicas = std::max<int64_t>(found_.replicas, least->second.holders);
      has_enough() ? end() : pause_.start(kPauseMs, [this] { ask_leaders(); });
    });
  }

  bool has_enough() const { return (found_.local || !wanted_.local) && found_.replicas >= wanted_.replicas; }

  const Form form_;
  const Copies wanted_;
  Copies found_{false, certain_replicas(session_)};
  std::map<ShardId, HoldersRequest> shards_;  // the leaders' last answers
  ShardCalls syncs_{session_.host};
  Timer pause_{worker_.executor().timers()};
};

Outcome wait_for(Call& call, int64_t timeout_ms, Form form, const Copies& wanted) {
  call.session->blocked = std::make_unique<WaitForCopies>(call, timeout_ms, form, wanted);
  return Outcome::kLater;
}

// ---- WAIT

Outcome wait(Call& call) {
  const std::optional<int64_t> replicas = integer_argument(call, 1);
  if (!replicas) return Outcome::kDone;
  const std::optional<int64_t> timeout_ms = timeout_argument(call, 2);
  if (!timeout_ms) return Outcome::kDone;
  const Copies certain{false, certain_replicas(*call.session)};
  if (*replicas > certain.replicas && !in_transaction(*call.session)) {
    return wait_for(call, *timeout_ms, Form::kNumber, {false, *replicas});
  }
  write_copies(call.reply(), Form::kNumber, certain);
  return Outcome::kDone;
}

// ---- WAITAOF (Redis 7.2): the journals of this node, and of the others

// What is so far, without waiting.
Outcome tell_synced(Call& call) {
  const LaterReply later(*call.session);
  const int64_t certain = certain_replicas(*call.session);
  const auto add = [](Worker& worker, std::vector<unsigned>& unsynced) {
    if (worker.journal().synced() < worker.journal().end()) unsynced.push_back(worker.index());
  };
  collect_from_workers<std::vector<unsigned>>(worker_of(*call.session), add, [later, certain](const auto& unsynced) {
    later.compose([&](resp::Writer& writer) { write_copies(writer, Form::kPair, {unsynced.empty(), certain}); });
  });
  return Outcome::kLater;
}

Outcome waitaof(Call& call) {
  const std::optional<int64_t> local = integer_argument(call, 1);
  if (!local) return Outcome::kDone;
  if (*local < 0 || *local > 1) return reply_error(call, "ERR value is out of range, value must between 0 and 1");
  const std::optional<int64_t> replicas = integer_argument(call, 2);
  if (!replicas) return Outcome::kDone;
  if (*replicas < 0) return reply_error(call, "ERR value is out of range, must be positive");
  const std::optional<int64_t> timeout_ms = timeout_argument(call, 3);
  if (!timeout_ms) return Outcome::kDone;
  if (in_script(*call.session)) {  // its writes are in no journal yet
    write_copies(call.reply(), Form::kPair, {});
    return Outcome::kDone;
  }
  const bool nothing_to_wait_for = *local == 0 && *replicas <= certain_replicas(*call.session);
  if (nothing_to_wait_for || in_transaction(*call.session)) return tell_synced(call);
  return wait_for(call, *timeout_ms, Form::kPair, {*local == 1, *replicas});
}

// ---- WAITSETTLED

// A STRONG request waits at the leader for the client's weak writes, and one without keys then settles all of them.
class WaitForSettling : public Waiting {
 public:
  WaitForSettling(const Call& call, int64_t timeout_ms)
      : Waiting(call, timeout_ms),
        // The client's later commands queue behind a request, so it must not outlast the wait by much.
        attempt_ms_(timeout_ms == 0 ? kLongestAttemptMs : std::min(timeout_ms, kLongestAttemptMs)),
        unsettled_shards_(worker_.slot_table().size()) {
    for (const ShardId shard : worker_.slot_table().ids()) ask(shard);
  }

 protected:
  void write(resp::Writer& writer) override { writer.integer(unsettled_shards_ == 0 ? 1 : 0); }

 private:
  static constexpr int64_t kLongestAttemptMs = 1000;

  // Runs on the shard's worker, which knows the client's weak writes.
  static void submit_if_unsettled(ClientHost& owner, std::unique_ptr<Task> task) {
    if (owner.executor().shard(task->shard) != nullptr)
      task->freshness.seen = owner.executor().sessions().unsettled_writes(*task);
    if (!task->freshness.seen) return owner.finish_task(std::move(task), {});
    owner.executor().submit(std::move(task));
  }

  void ask(ShardId shard) {
    const auto on_reply = [this](Task& done, std::string_view error) {
      if (error.contains(kLostWritesError)) return end();
      if (!error.empty()) return ask(done.shard);
      if (--unsettled_shards_ == 0) end();
    };
    RequestOrigin origin = session_.origin(0);
    origin.arrived_ms = 0;  // each attempt has its own timeout
    calls_.send(make_task(origin, shard, {{.timeout_ms = attempt_ms_}}, spec_, DigestRequest()), on_reply,
                &submit_if_unsettled);
  }

  const int64_t attempt_ms_;
  uint32_t unsettled_shards_;
};

Outcome waitsettled(Call& call) {
  const std::optional<int64_t> timeout_ms = timeout_argument(call, 1);
  if (!timeout_ms) return Outcome::kDone;
  const bool settled = call.node->peers() == nullptr || !call.session->wrote_alone;
  if (settled || in_transaction(*call.session)) {
    call.reply().integer(settled ? 1 : 0);
    return Outcome::kDone;
  }
  call.session->blocked = std::make_unique<WaitForSettling>(call, *timeout_ms);
  return Outcome::kLater;
}

constexpr CommandDefaults kDefaults = {.categories = "connection", .group = "generic", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "wait",
     .arity = 3,
     .flags = kAfterOthers,
     .run = wait,
     .since = "3.0.0",
     .summary = "Waits until that many other nodes hold the writes of this connection; those of a majority do already",
     .syntax = "<numreplicas:integer> <timeout:integer>",
     .tips = "request_policy:all_shards response_policy:agg_min"},
    {.name = "waitaof",
     .arity = 4,
     .flags = kAfterOthers,
     .run = waitaof,
     .since = "7.2.0",
     .summary = "Waits until the writes of this connection are durable",
     .syntax = "<numlocal:integer> <numreplicas:integer> <timeout:integer>",
     .tips = "request_policy:all_shards response_policy:agg_min"},
    {.name = "waitsettled",
     .arity = 2,
     .flags = kNoscript | kAfterOthers,
     .run = waitsettled,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Waits until every STRONG read sees the EVENTUAL and LOCAL writes of this connection",
     .syntax = "<timeout:integer>",
     .tips = "request_policy:all_shards response_policy:agg_min"},
};

}  // namespace

CommandFamily waiting_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
