#include "server/execution/transactions/transaction_attempt.h"

#include <algorithm>

#include "server/execution/forwarding/forwarding.h"
#include "server/execution/replies/task_replies.h"
#include "server/shard/bulk/bulk_applier.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/lock_gate.h"
#include "server/shard/transactions/participant.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/request_guard.h"

namespace capstan {
namespace {

// A batch gives up early, so that one request that waits for a lock does not hold up the others.
constexpr int64_t kBatchPatienceMs = 20;
// Wait-die knows nothing of long reads and bulk writes, so no wait is unbounded.
constexpr int64_t kLockPatienceMs = 500;
// A batch of scripts holds the locks and replies of all. So it starts no further script after the first time, and a
// script that takes the second time starts again alone. Both grow with the cost of a commit.
constexpr int64_t kScriptBatchMs = 200;
constexpr int64_t kLongScriptMs = 500;
constexpr int64_t kRoundTripsOfScriptBatch = 16;
constexpr int64_t kShortestTimeoutMs = 50;
constexpr int64_t kNoticeTimeoutMs = 1000;  // of a request whose reply is not awaited

// Whether a write command has changed keys or functions. Cached scripts, remembered replies, published messages and the
// side effects of reads do not count.
bool changes_data(const Branch& branch) {
  if (!branch.has_run_write || !branch.writes) return false;
  const Record& record = branch.writes->effects.record();
  return !record.clears.empty() || std::ranges::any_of(record.keys, [](const KeyEffect& key) {
    return key.database != kScriptDatabase && key.database != kSessionDatabase;
  });
}

// Returns the further time that the commit of a transaction gets. It reports no progress, and a node may apply the
// records of all shards, whose evaluation was spread over several nodes.
int64_t commit_allowance_ms(const Task& task, int64_t evaluation_ms) {
  constexpr uint64_t kLargeTransactionBytes = 4 << 20;
  constexpr int64_t kLongestMs = 60'000;
  if (!task.consistency.has_default_timeout || forwarded_bytes(task) < kLargeTransactionBytes) return 0;
  return std::min(2 * evaluation_ms, kLongestMs);
}

bool needs_receipt(const std::unique_ptr<SpanningRequest>& request) {
  return request->task->is_ticketed_call() && request->writes && !request->is_left_out;
}

}  // namespace

TransactionAttempt::TransactionAttempt(const Services& services, TransactionHeader header, Requests requests)
    : services_(services),
      home_(services.shards[header.id.home]),
      requests_(std::move(requests)),
      coordinator_(std::move(header), requests_[0]->task->consistency.write.is_set(),
                   std::ranges::any_of(requests_, needs_receipt) && !is_mutant(ReceiptMutant::kDecidesElsewhere)),
      started_ms_(services.host.turn.monotonic_now_ms()) {}

TransactionAttempt::~TransactionAttempt() {
  coordinator_.abort(Coordinator::Ending::kRetry);
  if (!fiber_.ended()) fiber_.resume();  // to unwind
}

// ---- on the fiber

void TransactionAttempt::run_program() {
  if (const DecidedTransaction* const decided = requests_[0]->task->spanning->decided.get()) {
    requests_[0]->result = decided->result;
    coordinator_.add_events(0, decided->events);
    logged_events_ = coordinator_.events();
    give_ids(logged_events_, decided->id);
    return coordinator_.repeat_commits(decided->id, decided->commit_time, decided->shards);
  }
  while (is_executing()) {
    RequestProgram program(*this, services_.host.turn, home_, coordinator_.header());
    const bool succeeded = program.run(requests_);
    open_home_.reset();
    BranchTable& table = home_.participant().table();
    Branch* const branch = succeeded ? table.find(coordinator_.header().id) : nullptr;
    if (branch == nullptr) return retry();  // unless it has been aborted
    TimeWindow window = table.window_of(*branch);
    window.intersect(coordinator_.window());
    if (is_mutant(TransactionMutant::kIgnoresTimeWindows)) window = {};
    if (!window.empty()) return commit(*branch, program.refusal());
    function_calls_.undo();
    if (!prepare_rerun(window)) return retry();
  }
}

// Shards change their state one by one. If one has refused a command, the others must not keep their writes.
void TransactionAttempt::commit(Branch& home, std::string_view refusal) {
  const bool home_writes = home.writes && has_writes(*home.writes);
  if (!refusal.empty() && (changes_data(home) || coordinator_.has_writer_besides_home())) return fail(refusal);
  const auto had_no_effect = [](const auto& each) { return each->writes && each->task->ticket.expected_hash != 0; };
  if ((home_writes || coordinator_.has_writer_besides_home()) && std::ranges::any_of(requests_, had_no_effect))
    return fail(kOvertakenError);
  // The home would publish its messages with the decision, before the other shards have committed.
  if (home.writes && has_messages(home.writes->events) && coordinator_.has_writer_besides_home())
    coordinator_.add_events(0, take_events(home.writes->events));
  coordinator_.seal(coordinator_.header().may_pause() && !home_.records().read_only() && home.needs_sealing());
  if (coordinator_.awaits_replies() && !pause()) return;
  for (const auto& request : requests_) {
    if (request->task->is_ticketed_call()) request->task->ticket.since = home_.keyspace().meta().applied()[home_.log()];
  }
  if (was_sliced_) {
    Task& task = *requests_[0]->task;
    services_.timeouts.postpone(task, commit_allowance_ms(task, services_.host.turn.monotonic_now_ms() - started_ms_));
  }
  coordinator_.commit(home_writes);
}

// The locks stay, so the next evaluation sees a state that existed unless it uses further keys. A request that goes on
// doing so stops all STRONG writes to its database.
bool TransactionAttempt::prepare_rerun(TimeWindow window) {
  constexpr unsigned kTornWithKeyLocks = 3;
  constexpr unsigned kMaxTorn = 6;
  for (const auto& request : requests_) ++request->torn_reads;
  const unsigned torn = requests_[0]->torn_reads;
  if (torn >= kTornWithKeyLocks && coordinator_.header().is_run) return_run();
  if (torn >= kMaxTorn) fail("TRYAGAIN keys that the transaction reads kept expiring and changing while it ran");
  if (!is_executing() || (torn >= kTornWithKeyLocks && !lock_databases())) return false;
  window.intersect(coordinator_.window());
  TurnContext& turn = services_.host.turn;
  started_ms_ = turn.monotonic_now_ms();
  if (least_time_left_ms() < 0) return false;
  const Hlc timestamp = home_.participant().rerun_timestamp(window, turn.now_ms(), turn.settings().max_clock_skew_ms);
  return coordinator_.rerun_at(timestamp) && pause();
}

bool TransactionAttempt::lock_databases() {
  const CommandSpec& count_keys = command_by_full_name("dbsize");  // for its shared lock
  for (const ShardId shard : services_.host.turn.router().table().ids())
    add(shard, {.spec = &count_keys,
                .database = requests_[0]->task->database,
                .arguments = OwnedArguments(std::span(&count_keys.name, 1))});
  denies_oom_ = false;
  return run_round(false);
}

Coordinator::Ticket TransactionAttempt::add(ShardId shard, BranchCall call) {
  return coordinator_.add_call(shard, std::move(call));
}

bool TransactionAttempt::run_round(bool last) {
  if (!is_executing()) return false;
  coordinator_.send_calls(last && requests_[0]->torn_reads == 0, denies_oom_);
  if (requests_[0]->has_scripts) count_script_round();
  return !coordinator_.awaits_replies() || pause();
}

void TransactionAttempt::count_script_round() {
  const ExecutorHost& host = services_.host;
  if (!home_.clustered()) return;
  const auto is_remote = [&host](ShardId shard) { return host.sink.leader_of(shard) != host.nodes().me; };
  if (std::ranges::any_of(coordinator_.awaited(), is_remote)) ++host.turn.figures()["transaction_script_round_trips"];
}

bool TransactionAttempt::begin_request(SpanningRequest& request) {
  const int64_t now_ms = services_.host.turn.monotonic_now_ms();
  if (&request == requests_[0].get()) scripts_since_ms_ = now_ms;
  if (now_ms - scripts_since_ms_ > kScriptBatchMs + distance_allowance_ms()) return false;
  current_ = &request;
  current_since_ms_ = now_ms;
  return true;
}

int64_t TransactionAttempt::distance_allowance_ms() const {
  return kRoundTripsOfScriptBatch * services_.shards.round_trip_ms(home_.id());
}

bool TransactionAttempt::yield() {
  has_yielded_ = true;
  return is_executing() && pause() && enter_home() != nullptr;
}

bool TransactionAttempt::pause() {
  open_home_.reset();
  fiber_.pause();
  prepare_unwinding();
  return is_executing();
}

// A script that is stopped unwinds through code that expects an evaluation, so it gets an empty one.
void TransactionAttempt::prepare_unwinding() { home_.records().evaluation().begin(true, 0, {{}, {}, Clock()}); }

OpenBranch* TransactionAttempt::enter_home() {
  if (open_home_ || !is_executing()) return open_home_.get();
  open_home_ = home_.participant().enter(coordinator_.header().id);
  home_.notices().set_caller(requests_[0]->task->reply_to.client, Level::kStrong);
  if (!open_home_) retry();
  return open_home_.get();
}

void TransactionAttempt::retry() {
  const bool awaits_bulk_write = home_.lock_gate().take_bulk_conflict() && home_.bulk_applier().makes_progress();
  abort(Coordinator::Ending::kRetry, awaits_bulk_write ? kBulkWriteError : "");
}

void TransactionAttempt::abort(Coordinator::Ending ending, std::string_view error) {
  open_home_.reset();
  coordinator_.abort(ending, error);
}

// A long script's time does not count towards the request's timeout. The deadline moves in steps, so that a node that
// has forwarded the request soon notices a leader that is gone. The bound covers all attempts together.
void TransactionAttempt::extend_deadline() {
  constexpr int64_t kLongestStepMs = 500;
  SpanningRequest& request = *requests_[0];
  const ExecutorHost& host = services_.host;
  const int64_t limit_ms = host.turn.settings().script_time_limit_ms;
  const int64_t now_ms = host.turn.monotonic_now_ms();
  if (current_ != nullptr) {
    if (now_ms - current_since_ms_ <= kLongScriptMs + distance_allowance_ms() || !is_executing()) return;
    current_->may_batch = false;
    for (const auto& each : requests_) services_.timeouts.note_progress(*each->task, now_ms);
    retry();
    return prepare_unwinding();
  }
  const int64_t step_ms = request.extension_ms == 0 ? limit_ms : now_ms - request.extended_at_ms;
  const int64_t more_ms = std::min(step_ms, PausingScript::kWallTimeFactor * limit_ms - request.extension_ms);
  if (more_ms <= 0 || step_ms < std::min(kLongestStepMs, limit_ms / 2)) return;
  request.extended_at_ms = now_ms;
  request.extension_ms += more_ms;
  services_.timeouts.postpone(*request.task, more_ms);
}

bool TransactionAttempt::give_way() {
  SpanningRequest& request = *requests_[0];
  if (request.has_large_script || !is_executing()) return false;
  request.has_large_script = !coordinator_.header().is_batch;
  if (request.has_large_script) request.may_batch = false;
  services_.timeouts.note_progress(*request.task, services_.host.turn.monotonic_now_ms());
  request.has_large_script ? retry() : return_run();
  prepare_unwinding();
  return true;
}

void TransactionAttempt::wait_for_claim() {
  if (!is_executing()) return;
  services_.timeouts.note_progress(*requests_[0]->task, services_.host.turn.monotonic_now_ms());
  coordinator_.header().is_batch ? return_run() : retry();
}

int64_t TransactionAttempt::least_time_left_ms() const {
  int64_t least_ms = INT64_MAX;
  for (const auto& each : requests_) least_ms = std::min(least_ms, services_.timeouts.lock_time_left_ms(*each->task));
  return least_ms;
}

// ---- outside the fiber

void TransactionAttempt::on_reply(ShardId shard, BranchReply reply) {
  coordinator_.on_reply(shard, std::move(reply));
  if (coordinator_.take_progress()) note_progress();
  // Each node limits only the replies of its own shards.
  const MemoryRules& rules = services_.host.turn.memory_rules();
  const uint64_t needed_bytes = coordinator_.result_bytes() * copies_of_reply(rules, kAcrossShards | kJoined);
  if (needed_bytes > rules.limit.bytes && is_executing() && !coordinator_.header().is_batch)
    fail(rules.limit.error(needed_bytes));
}

TransactionAttempt::Requests TransactionAttempt::take_left_out() {
  const auto first = std::ranges::find_if(requests_, [](const auto& request) { return request->is_left_out; });
  Requests taken(std::make_move_iterator(first), std::make_move_iterator(requests_.end()));
  requests_.erase(first, requests_.end());
  for (const auto& request : taken) request->is_left_out = false;
  return taken;
}

// The timeout starts again whenever large work advances or a wait for write credit ends, unless that work is lost again
// and again.
void TransactionAttempt::note_progress() {
  constexpr unsigned kMaxSlicedAttempts = 8;
  SpanningRequest& request = *requests_[0];
  if (!std::exchange(was_sliced_, true)) ++request.sliced_attempts;
  if (request.sliced_attempts > kMaxSlicedAttempts) return;
  for (const auto& each : requests_)
    services_.timeouts.note_progress(*each->task, services_.host.turn.monotonic_now_ms());
}

void TransactionAttempt::advance() {
  has_yielded_ = false;
  if (!fiber_.ended() && !coordinator_.awaits_replies()) fiber_.resume();
  if (coordinator_.phase() == Coordinator::Phase::kPublishing) publish();
  if (coordinator_.phase() == Coordinator::Phase::kDone)
    coordinator_.ending() == Coordinator::Ending::kCommitted ? function_calls_.keep() : function_calls_.undo();
  if (requests_[0]->task->trace) trace_phase();
  for (Coordinator::Message& message : coordinator_.take_messages()) send(std::move(message));
}

// As for a single write, the subscribers get half of the remaining time.
void TransactionAttempt::publish() {
  const int64_t now_ms = services_.host.turn.monotonic_now_ms();
  if (!delivered_) {
    delivery_deadline_ms_ = now_ms + least_time_left_ms() / 2;
    delivered_ =
        services_.host.sink.publish_events(logged_events_.empty() ? coordinator_.events() : std::move(logged_events_));
  }
  const bool awaits = delivered_ && !*delivered_ && (now_ms < delivery_deadline_ms_ || !home_.clustered());
  if (!awaits) coordinator_.on_published();
}

int64_t TransactionAttempt::delivery_due_ms() const {
  return *delivered_ ? 0 : home_.clustered() ? delivery_deadline_ms_ : INT64_MAX;
}

void TransactionAttempt::trace_phase() {
  constexpr std::string_view kNames[] = {"transaction.execute", "transaction.prepare", "transaction.decide",
                                         "transaction.commit",  "transaction.publish", "transaction.commit"};
  if (coordinator_.phase() != Coordinator::Phase::kDone)
    requests_[0]->task->trace->enter(kNames[static_cast<size_t>(coordinator_.phase())]);
}

// On a single node, shards of one worker share a journal, whose order a crash preserves. Others need a sync.
void TransactionAttempt::send(Coordinator::Message message) {
  BranchRequest& request = message.request;
  const int64_t now_ms = services_.host.turn.monotonic_now_ms();
  const int64_t time_left_ms = std::max(least_time_left_ms(), kShortestTimeoutMs);
  request.age_ms = now_ms - started_ms_;
  const int64_t distance_ms = 4 * services_.shards.round_trip_ms(request.header.id.home);
  // The scripts of a batch would have waited for each other anyway.
  const bool holds_up_others = request.header.is_batch && (request.header.is_run || !requests_[0]->has_scripts);
  request.patience_ms = std::min(time_left_ms, holds_up_others ? kBatchPatienceMs : kLockPatienceMs + distance_ms);
  const auto has_other_journal = [this](ShardId shard) { return services_.shards.find(shard) == nullptr; };
  request.durable = request.kind == BranchRequest::Kind::kDecide
                        ? std::ranges::any_of(request.participants, has_other_journal)
                        : message.is_awaited && has_other_journal(message.shard);
  // No message may show a write that a power failure can still undo.
  request.durable |= request.keeps_locks && request.kind == BranchRequest::Kind::kDecide &&
                     services_.host.turn.settings().append_fsync == Fsync::kAlways;
  if (request.kind == BranchRequest::Kind::kDecide && message.shard == home_.id()) {
    for (const auto& each : requests_) {
      if (needs_receipt(each))
        services_.receipts.for_decision(*each->task, each->result, request.header.id, coordinator_.shards(),
                                        request.receipts);
    }
    if (!request.receipts.empty()) logged_events_ = coordinator_.events();
    log_events(logged_events_, request.header.id, request.receipts);
  }
  if (!message.is_awaited)
    return services_.client.send(message.shard, std::move(request), strong_within(kNoticeTimeoutMs + distance_ms),
                                 nullptr);
  Consistency consistency = consistency_for(request, time_left_ms);
  std::optional<Clock> seen = request.number == 1 ? earlier_writes(message.shard) : std::nullopt;
  BranchClient::OnReply callback = services_.callback_for(coordinator_.header().id, message.shard);
  services_.client.send(message.shard, std::move(request), std::move(consistency), std::move(callback),
                        std::move(seen));
}

Consistency TransactionAttempt::consistency_for(const BranchRequest& request, int64_t time_left_ms) const {
  const Consistency& asked = requests_[0]->task->consistency;
  Consistency consistency = strong_within(time_left_ms);
  consistency.importer = asked.importer;
  const auto is_default = [](const auto& each) { return each->task->consistency.has_default_timeout; };
  consistency.has_default_timeout = (request.flags() & kWrite) != 0 && std::ranges::all_of(requests_, is_default);
  if (request.kind == BranchRequest::Kind::kCommit && !request.keeps_locks) consistency.write = asked.write;
  if (request.number == 1) {
    consistency.read = asked.read;
    consistency.after = asked.after;
    consistency.session = asked.session;
    consistency.max_age_ms = asked.max_age_ms;
  }
  return consistency;
}

std::optional<Clock> TransactionAttempt::earlier_writes(ShardId shard) const {
  std::optional<Clock> all;
  for (const auto& request : requests_) {
    const ShardClocks* const clocks = request->task->spanning->earlier_writes.get();
    if (clocks == nullptr || !clocks->contains(shard)) continue;
    const Task& task = *request->task;
    if (is_mutant(TransactionMutant::kIgnoresSession) && task.consistency.session) continue;
    if (is_mutant(TransactionMutant::kFlushPassesWeakWrites) && !task.wrote_weakly && !task.consistency.session)
      continue;
    if (!all) all.emplace();
    all->merge(clocks->at(shard));
  }
  return all;
}

}  // namespace capstan
