#include "server/client/dispatcher.h"

#include <algorithm>
#include <utility>

#include "server/client/blocked_client.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/finishing_transaction.h"
#include "server/client/local_split_read.h"
#include "server/client/monitor.h"
#include "server/client/monitor_feed.h"
#include "server/client/pipeline/request_steps.h"
#include "server/client/redirector.h"
#include "server/client/scan_tasks.h"
#include "server/client/spanning_waits.h"
#include "server/client/tracking/client_tracking.h"
#include "server/commands/data/common/scan_across_shards.h"
#include "server/execution/executor.h"
#include "server/process/running_command.h"
#include "server/table/arity.h"
#include "server/table/key_positions.h"
#include "server/table/reply_limit.h"
#include "server/table/required_levels.h"

namespace capstan {
namespace {

void close_if_over_limit(Connection& connection, std::string_view reply) {
  if (reply == kReplyOverLimit && (connection.session.flags & (kReplyOff | kReplySkip)) == 0 &&
      !connection.gateway_limits_replies()) [[unlikely]]
    connection.close_for_output_limit();
}

// The arity fits, and the command has no trailing CONSISTENCY, whether it takes one or not.
bool plainly_fits(const CommandSpec& spec, std::span<const std::string_view> words) {
  if (!arity_fits(spec, words.size())) return false;
  return words.size() <= words_needed(spec) + 1 ||
         ((spec.flags & kTrailingLevel) == 0 && !find_final_consistency(words, words_needed(spec)));
}

size_t size_of_words(std::span<const std::string_view> words) {
  size_t bytes = 0;
  for (const std::string_view word : words) bytes += word.size();
  return bytes;
}

bool is_fast_level(const Consistency& level) { return level.is_basic() && !level.trace.is_set(); }

}  // namespace

Dispatcher::Dispatcher(ClientHost& host)
    : host_(host),
      rules_(host.turn(), host.executor().shards()),
      stalled_reads_(host.executor(), host.clients()),
      meter_(host, host.stats().operations()) {}

size_t Dispatcher::process(Connection& connection, std::string_view input) {
  size_t done = 0;
  watch_.lap_ns();
  meter_.set_start(watch_.lap_start_ns());
  input_bytes_ = input.size();
  {
    const RequestGrouper::Scope scope = host_.executor().allow_groups();
    while (connection.takes_commands() && take_batch(connection, input, done)) {
    }
  }
  input_bytes_ = 0;
  StalledReads::input_consumed(connection.session, done);
  if (connection.has_output()) host_.clients().list_output(connection);
  return done;
}

// Parses some commands, then runs them. False: the input is used up, or the connection takes no more of it now.
bool Dispatcher::take_batch(Connection& connection, std::string_view input, size_t& done) {
  const size_t most = connection.session.has(kStranger) ? 1 : kAhead;  // AUTH lifts the parser's limits
  resp::Parsed parsed{};
  size_t at = done;
  size_t count = 0;
  while (count < most) {
    parsed = connection.parser.next(input.substr(at), ahead_[count].words);
    at += parsed.consumed;
    if (parsed.outcome != resp::Outcome::kCommand) break;
    ahead_[count++].end = at;
    if (parsed.in_parser) break;
  }
  batch_size_ = count;
  look_ahead(connection.session, count);
  if (connection.session.listener != ListenerKind::kPlain) limit_fast_path(connection.session.listener, count);
  const size_t notable_output_bytes = std::min(ClientEviction::kSmallBytes, host_.lowest_output_limit());
  for (size_t i = 0; i < count; ++i) {
    arguments_ = ahead_[i].words;
    if (ahead_[i].end - done >= CommandChecks::kLargeRequestBytes && refuses_for_size(connection)) [[unlikely]] {
      done = ahead_[i].end;
      continue;
    }
    const bool fast = runs_fast(connection.session, ahead_[i]) &&
                      AccessControl::allows_fast(connection.session, *ahead_[i].spec, ahead_[i].command);
    if (fast ? !run_fast(connection, ahead_[i]) : !connection.takes_commands() || !run_slowly(connection)) {
      connection.parser.restart();
      return false;
    }
    done = ahead_[i].end;
    if (connection.output_bytes() > notable_output_bytes && !connection.note_output_growth()) [[unlikely]]
      return false;
  }
  if (parsed.outcome == resp::Outcome::kError && !connection.takes_commands()) {
    connection.parser.restart();
    return false;
  }
  done = at;
  return parsed.outcome == resp::Outcome::kCommand || take_unfinished(connection, parsed.outcome);
}

// A gateway passes a whole command at once, and the last bytes of any other may take it over the limit.
bool Dispatcher::refuses_for_size(Connection& connection) {
  const RequestSize size{size_of_words(arguments_), arguments_.size()};
  if (!connection.takes_commands() || checks_.fits_in_memory(connection.session, size)) return false;
  checks_.reject_as_too_large(connection, size);
  return true;
}

// Returns true if the parser has more to do with the same input.
bool Dispatcher::take_unfinished(Connection& connection, resp::Outcome outcome) {
  if (outcome == resp::Outcome::kError) {
    reply_protocol_error(connection);
    return false;
  }
  resp::Parser& parser = connection.parser;
  const RequestSize size{parser.announced().bytes, parser.announced().arguments};
  if (outcome == resp::Outcome::kDiscarded) {
    checks_.reject_as_too_large(connection, size);
    return true;
  }
  if (parser.is_discarding() || size.arguments == 0 || checks_.fits_in_memory(connection.session, size)) return false;
  parser.discard();
  return true;
}

void Dispatcher::prefetch(std::span<const Received> received) {
  for (const Received& one : received.first(std::min(received.size(), CommandPrefetcher::kMaxKeys))) {
    const std::string_view key = second_word(one.bytes);
    if (key.empty()) continue;
    if (Shard* const shard = host_.executor().shard(host_.router().shard_of(key)))
      prefetcher_.add_key(*shard, key, true);
  }
  prefetcher_.run();
}

// Finds out which commands can take the fast path, and prefetches the keys that they will use on this worker.
void Dispatcher::look_ahead(const Session& session, size_t commands) {
  for (Parsed& parsed : std::span(ahead_).first(commands)) {
    classify(parsed);
    if (commands == 1 || !parsed.fast || parsed.spec->scope == Scope::kConnection) continue;
    if (parsed.shard_id != kNoShard) {
      const Level level = parsed.level ? parsed.level->level : session.default_level(host_.settings()).level;
      if (parsed.shard == nullptr || is_write_for_leader(*parsed.shard, parsed.spec->flags, level)) continue;
    }
    prefetcher_.add_command(*parsed.spec, parsed.command, [&](std::string_view key) {
      Shard* const shard =
          parsed.shard != nullptr ? parsed.shard : host_.executor().shard(host_.router().shard_of(key));
      return shard != nullptr && !host_.executor().shards().held_elsewhere(shard->id()) ? shard : nullptr;
    });
  }
  prefetcher_.run();
}

[[gnu::always_inline]] inline void Dispatcher::classify(Parsed& parsed) {
  parsed.shard_id = kNoShard;
  parsed.shard = nullptr;
  parsed.level.reset();
  parsed.command = parsed.words;
  parsed.spec = commands_.look_up(parsed.words[0]);
  if (parsed.spec != nullptr && parsed.spec->scope == Scope::kConnection) take_level_prefix(parsed);
  parsed.fast = parsed.spec != nullptr && plainly_fits(*parsed.spec, parsed.command);
  if (!parsed.fast) return;
  const CommandSpec& spec = *parsed.spec;
  if (spec.scope == Scope::kConnection) {
    parsed.fast = (spec.flags & (kFast | kAfterOthers)) == kFast && spec.subcommands.empty() && !parsed.level &&
                  spec.keys.first == 0;  // keys need a level
    return;
  }
  if (spec.scope == Scope::kShard || spec.scope == Scope::kSplit) parsed.shard_id = only_shard(spec, parsed.command);
  if (parsed.shard_id != kNoShard) parsed.shard = host_.executor().shard(parsed.shard_id);
  parsed.fast = parsed.shard_id != kNoShard || (is_split_read(spec) && !parsed.level && !host_.settings().cluster);
}

// A prefix with an error, or with options that need a Task, is left to the slow path.
void Dispatcher::take_level_prefix(Parsed& parsed) {
  if (parsed.words.size() < 3 || !parsed.spec->is(kLevelPrefix)) return;
  const Result<ParsedConsistency> prefix = parse_consistency(parsed.command.subspan(1));
  if (!prefix || 1 + prefix->used == parsed.words.size() || !is_fast_level(prefix->consistency)) return;
  parsed.level = prefix->consistency;
  parsed.command = parsed.command.subspan(1 + prefix->used);
  parsed.spec = commands_.look_up(parsed.command[0]);
}

[[gnu::always_inline]] inline bool Dispatcher::runs_fast(const Session& session, const Parsed& parsed) const {
  if (!parsed.fast || (session.flags | host_.flags()) == 0) return parsed.fast;
  // These flags only choose a level, and a prefix or the connection's own level takes precedence.
  if ((session.flags & ~(kOwnLevel | kLocalReads | kUserOptions)) != 0 || (host_.flags() & ~kLevelRules) != 0)
    return false;
  if (parsed.shard_id == kNoShard || !(parsed.level || (session.has(kOwnLevel) && is_fast_level(session.consistency))))
    return false;
  const LevelPolicy& policy = host_.settings().levels;
  const Level level = parsed.level ? parsed.level->level : session.consistency.level;
  return !policy.may_refuse(level) || check_required_levels(policy, level, *parsed.spec, parsed.command).ok();
}

void Dispatcher::limit_fast_path(ListenerKind listener, size_t commands) {
  for (Parsed& parsed : std::span(ahead_).first(commands)) {
    parsed.fast &= listener == ListenerKind::kRedirect &&
                   (parsed.shard_id == kNoShard || host_.redirector().leads(parsed.shard_id));
  }
}

[[gnu::always_inline]] inline OperationMeter::Dispatch Dispatcher::begin_fast(Connection& connection,
                                                                              const Parsed& parsed, Level level) {
  note_write(connection.session, *parsed.spec, level);
  host_.count_keys(connection.session.database, *parsed.spec, parsed.command);
  return meter_.measure(connection, *parsed.spec, level);
}

bool Dispatcher::run_fast(Connection& connection, const Parsed& parsed) {
  const CommandSpec& spec = *parsed.spec;
  connection.session.last_command = &spec;
  if (parsed.shard_id == kNoShard) {
    if (spec.scope == Scope::kSplit) return run_split_read(connection, parsed);
    step_ = connection_step(spec, spec.flags, Level::kStrong);
    if (step_.publishes && connection.pipeline.orders_by_key(host_.settings()))
      connection.pipeline.describe_keys(step_, spec, parsed.words);
    if (connection.pipeline.may_wait(step_)) return run_slowly(connection);
    if (!admit_publisher(connection, spec, parsed.words)) return false;
    note_write(connection.session, spec, Level::kStrong);
    run_connection_command(connection, spec, parsed.words);
    return true;
  }
  const BasicConsistency& default_level = connection.session.default_level(host_.settings());
  BasicConsistency consistency = parsed.level ? *parsed.level : default_level;
  connection.session.library.fit_timeout(consistency, host_.settings());
  rules_.complete(consistency, spec, parsed.command);
  step_ = shard_step(spec.flags, parsed.shard_id, consistency);
  consistency.is_ordered_by_key = connection.pipeline.orders_by_key(host_.settings());
  if (consistency.is_ordered_by_key) connection.pipeline.describe_keys(step_, spec, parsed.command);
  if (connection.pipeline.may_wait(step_)) [[unlikely]]
    return run_slowly(connection);
  if (consistency.level != Level::kStrong && (spec.flags & (kWrite | kBlocking)) != 0 && !parsed.level)
    checks_.note_weak_use(connection.session, spec, parsed.command, consistency.level);
  if (consistency.level == Level::kStrong && checks_.awaits_sync(connection.session, spec, parsed.level.has_value()))
    connection.sync_before_next_reply();
  if (parsed.shard == nullptr) {
    StalledReads::drop_ticket(connection.session);
    return run_elsewhere(connection, parsed, consistency, false);
  }
  if (!host_.executor().runs_at_once(*parsed.shard, spec, consistency, connection.session.id) ||
      consistency.read.is_set()) [[unlikely]] {
    return run_not_at_once(connection, parsed, consistency);
  }
  const OperationMeter::Dispatch measured = begin_fast(connection, parsed, consistency.level);
  run_here(connection, spec, parsed.command, *parsed.shard, consistency);
  return true;
}

bool Dispatcher::run_split_read(Connection& connection, const Parsed& parsed) {
  Session& session = connection.session;
  const CommandSpec& spec = *parsed.spec;
  const Consistency& consistency = session.default_level(host_.settings());
  resp::OutputBuffer& out = connection.output();
  const size_t before = out.size();
  if (connection.outstanding() > 0 || session.is_confined() || consistency.read.is_set() ||
      !read_across_own_shards(session, spec, parsed.command, out))
    return run_slowly(connection);
  host_.count_keys(session.database, spec, parsed.command);
  const OperationMeter::Dispatch measured = meter_.measure(connection, spec, consistency.level);
  host_.account(spec, parsed.command, watch_.lap_ns(), out.view().substr(before), session.id, host_.index());
  return true;
}

// A read that a write follows goes to the leader with it, because the write would have to wait for the read index.
// So does one beside commands for other workers, or for shards without a replica here. They then share a round trip.
bool Dispatcher::run_not_at_once(Connection& connection, const Parsed& parsed, const BasicConsistency& consistency) {
  using Kind = FollowerReads::Verdict::Kind;
  Session& session = connection.session;
  const CommandSpec& spec = *parsed.spec;
  Shard& shard = *parsed.shard;
  const bool is_offered = host_.executor().offers_follower_read(shard, spec, consistency, session.id);
  const bool needs_leader = is_offered && parsed.end > session.read_index.bytes && batch_needs_other_nodes(parsed);
  FollowerReads::Verdict verdict;
  if (is_offered && !needs_leader) verdict = stalled_reads_.admit(connection, shard, parsed.end, input_bytes_);
  if (verdict.kind == Kind::kWait) {
    request_read_indexes_after(parsed, session, consistency);
    return false;
  }
  if (verdict.kind != Kind::kRun) return run_elsewhere(connection, parsed, consistency, is_offered);
  const OperationMeter::Dispatch measured = begin_fast(connection, parsed, consistency.level);
  connection.operation.started_ns = session.read_index.since_ns;
  run_here(connection, spec, parsed.command, shard, consistency, [&](Call& call) {
    call.now_ms = verdict.now_ms;
    return CommandResult(shard.commands().read_at_follower(call));
  });
  return true;
}

// At another worker or node, or as a task of this worker.
bool Dispatcher::run_elsewhere(Connection& connection, const Parsed& parsed, const BasicConsistency& consistency,
                               bool needs_leader) {
  const CommandSpec& spec = *parsed.spec;
  const OperationMeter::Dispatch measured = begin_fast(connection, parsed, consistency.level);
  if (const Result<> possible = rules_.check_quorums(consistency); !possible) {
    checks_.reject(connection, possible.error().message, &spec);
    return true;
  }
  const Request request{parsed.command, &spec, false, {consistency}};
  RequestOrigin origin = connection.session.origin(open_place(connection, spec, parsed.command));
  origin.needs_leader = needs_leader;
  send_part(connection, request, parsed.shard_id, parsed.command, origin);
  return true;
}

bool Dispatcher::batch_needs_other_nodes(const Parsed& parsed) const {
  return std::any_of(ahead_.data(), ahead_.data() + batch_size_, [&](const Parsed& other) {
    if (other.spec == nullptr) return false;
    const bool leaves = other.shard != nullptr ? host_.executor().shards().held_elsewhere(other.shard->id())
                                               : other.spec->scope == Scope::kShard;
    return leaves || (&other >= &parsed && (other.spec->flags & kEffectFlags) != 0 && !is_publication(*other.spec));
  });
}

// The reads of a pipeline then wait for the leaders of all their shards at the same time.
void Dispatcher::request_read_indexes_after(const Parsed& parsed, const Session& session,
                                            const BasicConsistency& consistency) {
  FollowerReads& reads = host_.executor().follower_reads();
  for (const Parsed& later : std::span(&parsed, std::as_const(ahead_).data() + batch_size_)) {
    if (later.shard != nullptr && later.shard != parsed.shard && reads.offers(*later.shard, *later.spec, consistency))
      reads.check(*later.shard, session.read_index.ticket, session.id);
  }
}

bool Dispatcher::admit(Connection& connection, Request& request, const Router::Route* route) {
  const Session& session = connection.session;
  step_ = step_of(session, request, route);
  request.consistency.is_ordered_by_key = connection.pipeline.orders_by_key(host_.settings());
  if (request.consistency.is_ordered_by_key)
    connection.pipeline.describe_keys(step_, *request.spec, request.words, &request.consistency);
  const Pipeline::Verdict verdict = connection.pipeline.admit(
      step_, [&] { return route != nullptr ? queueing_of(session, request, step_) : Queueing::kNo; });
  queues_ = verdict == Pipeline::Verdict::kQueue;
  if ((queues_ || verdict == Pipeline::Verdict::kStart) && admit_publisher(connection, *request.spec, request.words))
    return true;
  queues_ = false;
  return false;
}

bool Dispatcher::admit_publisher(Connection& connection, const CommandSpec& spec,
                                 std::span<const std::string_view> words) {
  return !is_publication(spec) || host_.pubsub().admit_publisher(connection, words[1].size() + words[2].size());
}

bool Dispatcher::enqueue_if_waiting(Connection& connection, std::unique_ptr<Task>& task) {
  if (queues_) connection.pipeline.enqueue(std::move(task), step_);
  return queues_;
}

uint64_t Dispatcher::open_place(Connection& connection, const CommandSpec& spec,
                                std::span<const std::string_view> words) {
  const int64_t started_ns = watch_.lap_start_ns();
  watch_.lap_ns();
  return connection.open_place(step_, {&spec, step_.timeout_ms, started_ns, 0, host_.loggable_words(spec, words),
                                       host_.stats().large_request_bytes(words)});
}

inline ShardId Dispatcher::only_shard(const CommandSpec& spec, std::span<const std::string_view> words) {
  if (host_.router().is_trivial(spec)) return 0;  // the optional costs a stall
  return host_.router().only_shard(spec, words).value_or(kNoShard);
}

// Precondition: Executor::runs_at_once().
void Dispatcher::run_here(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words,
                          Shard& shard, const BasicConsistency& consistency) {
  run_here(connection, spec, words, shard, consistency,
           [&](Call& call) { return host_.executor().run(shard, call, consistency, connection.session.id); });
}

// `run` evaluates the call, and returns its CommandResult.
template <typename Run>
[[gnu::always_inline]] inline void Dispatcher::run_here(Connection& connection, const CommandSpec& spec,
                                                        std::span<const std::string_view> words, Shard& shard,
                                                        const BasicConsistency& consistency, const Run& run) {
  Session& session = connection.session;
  std::unique_ptr<CommandState> state;
  resp::OutputBuffer& out = connection.begin_reply();
  resp::Writer writer(out, session.protocol, connection.max_reply_bytes());
  Call call = host_.turn().make_call(spec, words, session.database, session.options(), writer, &state);
  const size_t before = out.size();
  CommandResult result = run(call);
  if (!result.replied()) [[unlikely]] {
    const Request request{words, &spec, false, {consistency}};
    std::unique_ptr<Task> task =
        begin_task(connection, request, shard.id(), words, session.origin(open_place(connection, spec, words)));
    task->state = std::move(state);
    if (result.outcome == TaskOutcome::kFetch && !shard.serves(consistency.level))
      task->freshness.read_index_ticket = session.read_index.ticket;
    return host_.executor().proceed(std::move(task), std::move(result), {});
  }
  const std::string_view reply = out.view().substr(before);
  if (host_.observer != nullptr) [[unlikely]]
    host_.observer->evaluated(shard.id(), session.id, reply);
  if (result.outcome == TaskOutcome::kDone) [[likely]] {
    host_.account(spec, words, watch_.lap_ns(), reply, session.id, host_.index());
    close_if_over_limit(connection, reply);
    return connection.end_reply(out);
  }
  // Places come later than this; nothing of them is in the buffer yet.
  host_.executor().hold(shard, session.origin(connection.next_place()), consistency, reply, std::move(result));
  out.truncate(before);
  connection.end_reply(out);
  open_place(connection, spec, words);
}

std::unique_ptr<Task> Dispatcher::begin_task(Connection& connection, const Request& request, ShardId shard,
                                             std::span<const std::string_view> words, const RequestOrigin& origin) {
  OwnedArguments arguments(words);
  connection.add_outstanding_bytes(arguments.bytes());
  std::unique_ptr<Task> task = make_task(origin, shard, request.consistency, *request.spec, std::move(arguments));
  if (origin.options.confined) connection.session.host.redirector().narrow(*task);
  if (may_block(*request.spec, words)) {  // later commands must not take effect before it
    connection.session.set(kStalled);
    task->on_done = answer_blocking;
  }
  return task;
}

bool Dispatcher::run_slowly(Connection& connection) {
  Session& session = connection.session;
  if (session.has(kAbandoned)) {
    checks_.reject(connection, kAbandonedError);
    return true;
  }
  if ((host_.flags() & kShuttingDown) != 0) {
    session.set(kPostponed);
    return false;
  }
  StalledReads::drop_ticket(session);
  Request request;
  request.words = arguments_;
  session.begin_skipped_reply();
  if (checks_.validate(connection, request) == Next::kGoOn) {
    const std::optional<Next> next =
        checks_.postponed(connection, request) ? std::nullopt : checks_.redirect(connection, request);
    if (!next) {
      session.set(kPostponed);
      return false;
    }
    session.last_command = request.spec;
    if (session.has(kLocalReads) && session.library.reveals_unasked_readonly(request.words[0]))
      session.set(kLocalReads, false);
    if (next == Next::kGoOn && checks_.queue(connection, request) == Next::kGoOn) {
      if (CommandChecks::involves(session, *request.spec, kAfterOthers) && connection.outstanding() > 0) {
        session.set(kStalled);
        return false;
      }
      if (!route(connection, request)) return false;
      queues_ = false;
    }
  }
  session.set(kReplySkip, false);
  if (session.has(kTracking)) host_.tracking().after_command(session, request.spec);
  return true;
}

bool Dispatcher::route(Connection& connection, Request& request) {
  Session& session = connection.session;
  const CommandSpec& spec = *request.spec;
  request.consistency =
      spec.is(kRunsTransaction) ? checks_.level_of_transaction(session, request) : checks_.level_of(session, request);
  if (host_.settings().levels.may_refuse(request.consistency.level)) {
    if (const Result<> allowed = checks_.check_level(session, request); !allowed) {
      checks_.reject(connection, allowed.error().message, &spec);
      return true;
    }
  }
  const bool reads_digests = spec.is(kWatchesKeys) || (spec.is(kRunsTransaction) && !session.watched.empty());
  session.library.fit_timeout(request.consistency, host_.settings());
  rules_.complete(request.consistency,
                  CommandChecks::flags_of(session, spec) | (reads_digests ? uint32_t{kReadonly} : 0),
                  [&] { return reads_before_writing(session, spec, request.words); });
  const bool on_connection = spec.scope == Scope::kConnection;
  Result<Router::Route> found = find_route(session, request);
  if ((host_.flags() & kSlotsClosed) != 0 && found && waits_for_slots(session, request, *found)) {
    // The timeout counts from when the slots were closed, so a long outage fails commands at once.
    const int64_t waited_ms = host_.turn().monotonic_now_ms() - host_.executor().gate().closed_since_ms();
    const bool gives_up = waited_ms > request.consistency.timeout_ms;
    gives_up ? checks_.reject(connection, kSlotsMovingError, &spec) : session.set(kPostponed);
    return gives_up;
  }
  const bool awaits_sync = checks_.awaits_sync(session, request);
  const bool is_promoted =
      found && found->spans && std::exchange(request.consistency.level, Level::kStrong) != Level::kStrong;
  if (!admit(connection, request, found ? &*found : nullptr)) return false;
  if (awaits_sync) connection.sync_before_next_reply();
  if (is_promoted) ++host_.figures()["transaction_weak_requests"];
  if (request.consistency.level != Level::kStrong && !request.own_level)
    checks_.note_weak_use(session, spec, request.words, request.consistency.level);
  note_write(session, spec, request.consistency.level);
  host_.note_command(session, session.database, spec, request.words);
  const OperationMeter::Dispatch measured = meter_.measure_and_trace(connection, spec, request.consistency);
  if (const Result<> possible = rules_.check_quorums(request.consistency); !possible) {
    checks_.reject(connection, possible.error().message, &spec);
    return true;
  }
  if (session.has(kTracking)) host_.tracking().before_command(session, spec, request.words, request.consistency.level);
  if (on_connection && !(queues_ && step_.is_publication())) {
    session.effective = request.consistency;
    run_connection_command(connection, spec, request.words);
  } else {
    dispatch(connection, request, found);
    // MONITOR shows a script's calls when they run, and the later commands when they are taken.
    if ((host_.flags() & kMonitored) != 0 && (spec.flags & kScripting) != 0 && connection.outstanding() > 0)
      session.set(kStalled);
  }
  return true;
}

bool Dispatcher::waits_for_slots(const Session& session, const Request& request, const Router::Route& route) const {
  const SlotGate& gate = host_.executor().gate();
  SlotUse use = gate.new_use();
  use.add(*request.spec, request.words);
  if (route.spans) use.set_spans();
  if (request.spec->is(kRunsTransaction)) {
    for (const TransactionCommand& command : session.queue) use.add(*command.spec, command.arguments.words());
    use.add_watched(session.watched.keys());
  }
  return gate.holds(use, route.shard, request.consistency);
}

Result<Router::Route> route_transaction(const Session& session, const Consistency& consistency) {
  Router::TransactionRoute route(session.host.router());
  for (const TransactionCommand& command : session.queue) route.add(*command.spec, command.arguments.words());
  for (const WatchedKey& key : session.watched.keys()) route.add_key(key.name);
  return route.route(reach_of(consistency.level, session.is_confined() && !consistency.id));
}

Result<Router::Route> Dispatcher::find_route(const Session& session, const Request& request) const {
  const Router& router = host_.router();
  if (request.spec->scope != Scope::kConnection) {
    const bool confined = session.is_confined() && !lifts_confinement(request.consistency, *request.spec) &&
                          !host_.redirector().scans_once(*request.spec, request.consistency);
    const Router::Reach reach = reach_of(request.consistency.level, confined);
    const bool runs_once = reach == Router::Reach::kStrong && request.consistency.id;
    return router.route(*request.spec, request.words, runs_once ? Router::Reach::kOnce : reach);
  }
  return request.spec->is(kRunsTransaction) && session.has(kInMulti) && !session.queue_failed
             ? route_transaction(session, request.consistency)
             : Router::Route();
}

void Dispatcher::dispatch(Connection& connection, const Request& request, Result<Router::Route>& found) {
  feed_monitors(connection.session, *request.spec, connection.session.database, arguments_);
  if (!found) return checks_.reject(connection, found.error().message, request.spec);
  if (found->spans || queues_) return send_as_task(connection, request, *found);
  if (found->parts.empty()) return send_to_shard(connection, request, found->shard);
  scatter(connection, request, found->parts,
          connection.session.origin(open_place(connection, *request.spec, request.words)));
}

void Dispatcher::run_connection_command(Connection& connection, const CommandSpec& spec,
                                        std::span<const std::string_view> words) {
  resp::OutputBuffer& out = connection.begin_reply();
  const size_t before = out.size();
  const uint64_t place = connection.next_place();
  const bool is_plain_exec = spec.is(kRunsTransaction) && lets_others_pass_exec(connection.session);
  const size_t queued_bytes = connection.session.queue_bytes;
  const Outcome outcome = run_on_connection(connection, spec, words, out, place);
  if (outcome == Outcome::kLater) {
    CHECK(open_place(connection, spec, words) == place);
    connection.add_outstanding_bytes(size_of_words(words) + queued_bytes);
    if ((spec.flags & kLetsOthersPass) == 0 && !is_plain_exec) connection.session.set(kStalled);
    // EXEC comes behind its commands.
    if (spec.is(kRunsTransaction)) connection.session.exec_spelling = words[0];
    if (!spec.is(kRunsTransaction)) feed_monitors(connection.session, spec, connection.session.database, arguments_);
    return;
  }
  feed_monitors(connection.session, spec, connection.session.database, arguments_);
  host_.account(spec, words, watch_.lap_ns(), out.view().substr(before), connection.session.id, host_.index());
  connection.session.audited.replied(place, out.view().substr(before));
  close_if_over_limit(connection, out.view().substr(before));
  connection.end_reply(out);
}

Outcome Dispatcher::run_on_connection(Connection& connection, const CommandSpec& spec,
                                      std::span<const std::string_view> words, resp::OutputBuffer& out, uint64_t place,
                                      uint32_t part) {
  const RequestGrouper::Scope scope = host_.executor().suspend_groups();  // the command may use shards directly
  Session& session = connection.session;
  session.reply_address = {host_.index(), part, session.id, place};
  resp::Writer writer(out, session.protocol);
  Call call = host_.turn().make_call(spec, words, session.database, session.options(), writer, nullptr);
  call.session = &session;
  call.node = host_.shared().node();
  const RunningCommandScope running(spec);
  const Outcome outcome = spec.run(call);
  CHECK(outcome == Outcome::kDone || outcome == Outcome::kLater);
  return outcome;
}

void Dispatcher::note_write(Session& session, const CommandSpec& spec, Level level) {
  const bool ignores_keys =
      spec.scope == Scope::kConnection && (spec.flags & kFast) != 0 && !spec.is(kRunsTransaction | kWatchesKeys);
  if ((spec.flags & (kReadonly | kBlocking | kScripting)) != kReadonly && !ignores_keys)
    StalledReads::drop_ticket(session);
  if (session.connection.outstanding() > 0)
    session.connection.next_command_writes(CommandChecks::involves(session, spec, kWrite | kMayReplicate));
  if (level != Level::kStrong && CommandChecks::involves(session, spec, kWrite)) [[unlikely]]
    session.wrote_alone = true;
}

void Dispatcher::send_to_shard(Connection& connection, const Request& request, ShardId id) {
  if (Session& session = connection.session; session.names_caller && (request.spec->flags & kScripting) != 0) {
    const uint64_t place = open_place(connection, *request.spec, request.words);
    auto task = begin_task(connection, request, id, request.words, session.origin(place));
    task->caller = AccessControl::script_caller(session);
    return host_.submit_to_owner(std::move(task));
  }
  Shard* const shard = host_.executor().shard(id);
  if (shard != nullptr && !request.consistency.needs_task() && connection.session.audited.empty() &&
      host_.executor().runs_at_once(*shard, *request.spec, request.consistency, connection.session.id)) {
    return run_here(connection, *request.spec, request.words, *shard, request.consistency);
  }
  const uint64_t place = open_place(connection, *request.spec, request.words);
  send_part(connection, request, id, request.words, connection.session.origin(place));
}

void Dispatcher::send_as_task(Connection& connection, const Request& request, const Router::Route& route) {
  Session& session = connection.session;
  const uint64_t place = open_place(connection, *request.spec, request.words);
  std::unique_ptr<Task> task = begin_task(connection, request, route.shard, request.words, session.origin(place));
  task->spans = route.spans;
  if (enqueue_if_waiting(connection, task)) return;
  if (session.names_caller && task->invokes_script()) task->caller = AccessControl::script_caller(session);
  if (may_block(*request.spec, request.words)) return host_.spanning_waits().begin(std::move(task));
  host_.submit_to_owner(std::move(task));
}

void Dispatcher::start_queued(Connection& connection, std::unique_ptr<Task> task) {
  const CommandSpec& spec = *task->spec;
  if (is_publication(spec)) {
    const Publication publication{task->words()[1], task->words()[2], spec.keys.first != 0};
    return host_.pubsub().reply_receivers(host_.pubsub().publish({&publication, 1}, PubSub::Reach::kCluster),
                                          task->reply_to);
  }
  if (may_have_parts(*task)) {
    const Request request{task->words(), &spec, false, task->consistency};
    Result<Router::Route> route = find_route(connection.session, request);
    if (!route) return host_.deliver(task->reply_to, encode_error(route.error().message), 0);
    if (!route->parts.empty()) return scatter(connection, request, route->parts, *task);
    task->shard = route->shard;
    if (route->spans) make_spanning(*task, host_.turn());
  }
  host_.submit_to_owner(std::move(task));
}

void Dispatcher::scatter(Connection& connection, const Request& request, std::vector<Part>& parts,
                         RequestOrigin origin) {
  if (host_.redirector().scans_all_shards(connection.session, *request.spec)) origin.options.confined = false;
  if (origin.options.confined) host_.redirector().narrow(*request.spec, parts);
  if (parts.empty()) {
    resp::OutputBuffer out;
    Router::reply_without_shards(*request.spec, resp::Writer(out, origin.protocol));
    return host_.deliver(origin.reply_to, out.view(), 0);
  }
  if (ScanAcrossShards::applies_to(*request.spec))
    return submit_scan(host_, begin_task(connection, request, parts[0].shard, request.words, origin));
  std::unique_ptr<Gather> gather = host_.router().gather_for(*request.spec, parts, host_.random());
  if ((request.spec->flags & kWrite) == 0) gather->limit_memory(host_.turn().memory_rules(), origin.max_reply_bytes);
  connection.gather_at(origin.reply_to.place, std::move(gather));
  for (const Part& part : parts) {
    send_part(connection, request, part.shard, part.arguments, origin);
    ++origin.reply_to.part;
  }
}

// To a place that is open already. To other workers as a message in the batch, where that can say everything.
void Dispatcher::send_part(Connection& connection, const Request& request, ShardId shard,
                           std::span<const std::string_view> words, const RequestOrigin& origin) {
  if (!request.consistency.needs_task() &&
      host_.executor().forward_in_group(origin, shard, request.consistency, *request.spec, words)) {
    return connection.add_outstanding_bytes(size_of_words(words));
  }
  const unsigned owner = host_.owner(shard);
  if (may_block(*request.spec, words) || owner == host_.index() || request.consistency.needs_task()) {
    return host_.submit_to_owner(begin_task(connection, request, shard, words, origin));
  }
  host_.mailbox().outgoing(owner).add_command({origin, request.spec, shard, 0, request.consistency}, words);
  ++host_.figures()["forwarded_commands"];
  connection.add_outstanding_bytes(size_of_words(words));
}

void Dispatcher::reply_protocol_error(Connection& connection) {
  resp::OutputBuffer& out = connection.begin_reply();
  const size_t before = out.size();
  resp::Writer(out, connection.session.protocol).error(connection.parser.error());
  host_.stats().count_error(out.view().substr(before));
  connection.end_reply(out);
  connection.close_after_output();
}

void Dispatcher::feed_monitors(const Session& session, const CommandSpec& spec, Database database,
                               std::span<const std::string_view> words) {
  if (spec.is(kRunsTransaction)) host_.monitors().stop_holding(session.id);
  // Redis shows scripts although they have the flag.
  const uint32_t hidden = (spec.flags & kScripting) != 0 ? uint32_t{kAdmin} : kSkipMonitor | kAdmin;
  if ((host_.flags() & kMonitored) == 0 || (spec.flags & hidden) != 0) return;
  const std::string address = session.unix_socket ? "unix:" + host_.settings().unix_socket : session.peer_address;
  host_.monitors().send(monitor_line(wall_us(), database, address, redacted(spec, words)));
}

}  // namespace capstan
