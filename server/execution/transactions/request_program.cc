#include "server/execution/transactions/request_program.h"

#include "base/check.h"
#include "formats/protocol/error_table.h"
#include "server/execution/replies/task_replies.h"
#include "server/execution/transaction_runner.h"
#include "server/execution/transactions/run_ids.h"
#include "server/process/running_command.h"
#include "server/shard/commands/min_replicas.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

void note_keys(const Call& call, SpanningRequest& request) {
  constexpr size_t kMostKeys = 4;
  request.last_call_keys.clear();
  for_each_key(*call.spec, call.args, [&](size_t i) {
    if (request.last_call_keys.size() == kMostKeys) return;
    request.last_call_keys.emplace_back(call.selected_database(), call.args[i], (call.spec->flags & kWrite) != 0);
  });
}

}  // namespace

bool is_nothing_found(std::string_view reply) { return reply == "*-1\r\n" || reply == "$-1\r\n" || reply == "_\r\n"; }

bool may_span_with_id(const CommandSpec& spec) {
  return spec.scope != Scope::kEveryShard && !is_mutant(TransactionMutant::kConfinesRetries);
}

Router::Reach reach_of(Level level, bool confined) {
  if (confined || is_mutant(RoutingMutant::kConfinesAllRequests)) return Router::Reach::kOneShard;
  return level == Level::kStrong ? Router::Reach::kStrong : Router::Reach::kWeak;
}

bool RequestProgram::run(std::span<const std::unique_ptr<SpanningRequest>> requests) {
  uint32_t flags = 0;
  for (const auto& request : requests) {
    request->result = {};
    request->is_left_out = request->was_killed = false;
    flags |= request->task->flags();
  }
  host_.deny_oom((flags & kDenyOom) != 0);
  if (!header_.is_batch) return run_alone(*requests[0]);
  // The scripts of a batch lock their declared keys in one round.
  for (const auto& request : requests) {
    if (!request->has_scripts) break;
    request->task->for_each_command([this](const CommandSpec& spec, Database database, Router::Words words) {
      planner_.lock_keys({&spec, words, database});
    });
  }
  // The scripts of an earlier attempt may have met on a key that they had not declared.
  groups_scripts_ = std::ranges::all_of(requests, [](const auto& request) { return request->attempts == 0; });
  const bool has_ids = header_.is_run && std::ranges::any_of(requests, [](const auto& each) {
                         return !each->task->template as<Run>()->identities.empty();
                       });
  for (const auto& request : requests) {
    if (has_ids) claim_ids(*request->task, planner_);
  }
  const bool started = std::ranges::all_of(requests, [this](const auto& each) { return start_request(*each); });
  reads_.start();
  if (!scripts_.finish() || !started || !planner_.flush(!has_ids)) return false;
  bool all_fit = reads_.split_replies();
  if (has_ids && all_fit && !remember_ids(requests)) return false;
  for (const auto& request : requests) all_fit &= request->is_left_out || take_replies(*request);
  if (all_fit || !header_.is_run) return true;
  host_.return_run();
  return false;
}

bool RequestProgram::remember_ids(std::span<const std::unique_ptr<SpanningRequest>> runs) {
  // Only a request that runs alone knows whether it had an effect besides its refusal.
  if (std::ranges::any_of(replies_, is_refusal_reply)) {
    host_.return_run();
    return false;
  }
  size_t first_reply = 0;
  for (const auto& run : runs) {
    remember_replies(*run->task, replies_, first_reply, planner_);
    first_reply += run->task->commands().size();
  }
  return planner_.flush();
}

bool RequestProgram::run_alone(SpanningRequest& request) {
  const Task& task = *request.task;
  const RequestIdentity identity = request_identity(task);
  alone_ = &request;
  if (task.spanning->conversions == 1) converted_ = &request;
  if (identity.id != nullptr) {
    const std::optional<bool> fresh = is_new(request, identity);
    if (!fresh || !*fresh) return fresh.has_value();
  }
  if (!request.error_to_remember.empty()) {
    request.result = {.reply = encode_error(request.error_to_remember)};
  } else if (const std::optional<bool> unchanged = watched_keys_unchanged(task); !unchanged) {
    return false;
  } else if (!*unchanged) {
    request.result.aborted = true;
  } else {
    if (!start_commands(task) || !planner_.flush(true)) return false;
    take_replies(request);
  }
  if (identity.id == nullptr || (task.spanning->tentative && is_nothing_found(request.result.reply))) return true;
  if (!may_have_effect_ && has_refusal(request.result)) {
    // MULTI needs the reply of each command, so it commits its claims. They let a repetition run.
    if (!request.result.refused()) return true;
    const std::string_view reply = request.result.reply;
    host_.fail(reply.substr(1, reply.size() - 3));  // drops the claims, because EVAL may follow EVALSHA
    return false;
  }
  if ((task.flags() & kBlocking) != 0 && is_nothing_found(request.result.reply)) {
    resp::OutputBuffer ending;
    write_unblocked(task.blocking->unblock, task.protocol, ending);
    request.result.reply = ending.view();
  }
  OpenBranch* const home = host_.enter_home();
  if (home == nullptr) return false;
  RememberedReplies(home->evaluation()).remember(identity, request.result);
  return true;
}

// The lock on the ID keeps a second copy of the request waiting until this one has ended.
std::optional<bool> RequestProgram::is_new(SpanningRequest& request, const RequestIdentity& identity) {
  using Kind = RememberedReplies::Recall::Kind;
  std::vector<std::string_view> words = {kLockKeys.name, identity.id->client};
  if (!identity.id->shared_name().empty()) words.push_back(identity.id->shared_name());
  host_.add(home_.id(), {.spec = &kLockKeys, .database = kSessionDatabase, .arguments = OwnedArguments(words)});
  const std::vector<Coordinator::Ticket> claims = claim_id(request, identity);
  host_.deny_oom(false);
  OpenBranch* const home = planner_.flush() ? host_.enter_home() : nullptr;
  if (home == nullptr) return std::nullopt;
  host_.deny_oom((request.task->flags() & kDenyOom) != 0);
  RememberedReplies::Recall recall = RememberedReplies(home->evaluation()).recall(identity);
  if (recall.is_claim() && (request.task->flags() & kBlocking) != 0 &&
      !is_mutant(TransactionMutant::kTakesClaimForReply))
    recall = {Kind::kNew};
  for (const Coordinator::Ticket& claim : claims) {
    const std::string& reply = host_.result(claim).reply;
    if (reply.size() <= 1 || reply[0] != '+') continue;
    // After a split or merge, the request may have another home than the one that has its reply.
    std::optional<Remembered> first =
        reply[1] == kRememberedPrefix ? Remembered::decode(reply.substr(2)) : std::nullopt;
    if (first) recall = {.kind = Kind::kRepeated, .first = std::move(*first)};
    if (recall.kind == Kind::kNew) recall = {Kind::kRefused, reply.substr(1)};
  }
  if (recall.kind == Kind::kRepeated) request.result = std::move(recall.first);
  if (request.task->spanning->tentative && is_nothing_found(request.result.reply)) request.result.reply = kWaitHasEnded;
  if (recall.kind == Kind::kRefused) request.result = {.reply = encode_error(recall.error)};
  return recall.kind == Kind::kNew;
}

// Every shard of the request's keys learns the serial. So none of them takes a request that the client has abandoned
// after a later one, whichever shards are their homes.
std::vector<Coordinator::Ticket> RequestProgram::claim_id(const SpanningRequest& request,
                                                          const RequestIdentity& identity) {
  const std::string numbers = identity.id->encode_claim(identity.hash);
  const std::string_view words[] = {kClaimId.name, identity.id->client, numbers};
  std::vector<Coordinator::Ticket> claims;
  for (const ShardId shard : request.shards) {
    if (shard == home_.id()) continue;
    claims.push_back(host_.add(shard, {&kClaimId, kSessionDatabase, identity.protocol, false, OwnedArguments(words)}));
  }
  return claims;
}

// The commands' locks are taken in the same round, so that two such transactions do not both hold a shared lock that
// they need exclusively.
std::optional<bool> RequestProgram::watched_keys_unchanged(const Task& task) {
  const std::span<const WatchedKey> watched = task.watched_keys();
  if (watched.empty()) return true;
  task.for_each_command([this](const CommandSpec& spec, Database database, Router::Words words) {
    planner_.lock_keys({&spec, words, database});
  });
  std::vector<std::string> digests(watched.size());
  for (size_t i = 0; i < digests.size(); ++i) {
    const WatchedKey& key = watched[i];
    const std::string_view words[] = {kReadDigest.name, key.name};
    planner_.start({&kReadDigest, words, key.database}, digests[i]);
  }
  if (!planner_.flush()) return std::nullopt;
  return std::ranges::equal(
      digests, watched, [](const std::string& reply, const WatchedKey& key) { return digest_in(reply) == key.digest; });
}

bool RequestProgram::start_request(SpanningRequest& request) {
  if (request.has_scripts && !header_.is_run) {
    request.is_left_out = !host_.begin_request(request);
    if (request.is_left_out) return true;
    started_ = &request;
  }
  return start_commands(*request.task);
}

bool RequestProgram::start_commands(const Task& task) {
  bool running = true;
  size_t index = 0;
  first_position_ = static_cast<uint32_t>(replies_.size());
  task.for_each_command([&](const CommandSpec& spec, Database database, Router::Words words) {
    const OwnedArguments* const owner =
        task.commands().empty() ? task.as<OwnedArguments>() : &task.commands()[index++].arguments;
    const PlannedCommand command{&spec,
                                 words,
                                 database,
                                 task.protocol,
                                 false,
                                 task.spanning->covered_slots.get(),
                                 static_cast<uint32_t>(replies_.size()),
                                 owner};
    std::string& reply = replies_.emplace_back();
    if (!running) return;
    if (header_.is_run) {
      running = start_in_run(task, command, reply);
    } else if (spec.is(kInvokesScript)) {
      if (!header_.is_batch) planner_.lock_keys(command);
      running = planner_.flush() && run_script(task, command, reply);
    } else {
      running = may_run(spec) && planner_.start(command, reply);
    }
  });
  return running;
}

// While a group of scripts is open, all scripts run here, because the group must see their calls.
bool RequestProgram::start_in_run(const Task& task, const PlannedCommand& command, std::string& reply) {
  constexpr size_t kMaxInterpreters = 32;
  const CommandSpec& spec = *command.spec;
  if (scripts_.empty() && MergedReads::takes(spec)) {
    reads_.add(command, reply);
    return true;
  }
  reads_.start();
  const bool runs_here =
      spec.is(kInvokesScript) && (!scripts_.empty() || !script_stays_in_one_shard(task, spec, command.words, router_));
  CHECK(runs_here || !task.caller || !spec.is(kInvokesScript), "runs rule 7: only the home knows a script's user");
  // The group's scripts must see the results of each round.
  if (!scripts_.empty() && needs_rounds(spec, command.words, router_) && !scripts_.finish()) return false;
  if (!runs_here) return (scripts_.empty() || scripts_.admit(command)) && planner_.start(command, reply);
  if (!groups_scripts_) return planner_.flush() && run_script(task, command, reply);
  if (turn_.scripts().lent() >= kMaxInterpreters && !scripts_.finish()) return false;
  if (!scripts_.admit(command) || (scripts_.empty() && !planner_.flush())) return false;
  scripts_.start([this, &task, command, &reply] { run_script(task, command, reply); });
  return true;
}

// After a write, a transaction can only show a provisional version. So a script that was converted to a transaction
// is aborted here and runs without locks, which gives the real version. It is converted again if it needs two shards.
// In a batch of scripts the write may be another request's, so the request is tried again alone.
bool RequestProgram::may_run(const CommandSpec& spec) {
  has_written_ |= (spec.flags & kWrite) != 0;
  if ((converted_ == nullptr && started_ == nullptr) || !has_written_ || !spec.is(kShowsVersion)) return true;
  if (converted_ != nullptr) converted_->leaves_transaction = true;
  if (started_ != nullptr) started_->may_batch = false;
  host_.retry();
  return false;
}

// Returns false if a reply is over the client's limit.
bool RequestProgram::take_replies(SpanningRequest& request) {
  bool all_fit = true;
  const Task& task = *request.task;
  Remembered& result = request.result;
  if (!header_.is_batch) {
    size_t bytes = 0;
    for (const std::string& reply : replies_) bytes += reply.size();
    result.reply.reserve(std::min<size_t>(bytes, task.max_reply_bytes));
  }
  task.for_each_command([&](const CommandSpec& spec, Database, auto) {
    // A script may return any error, so its calls count instead. Those of a run's script may have run in a branch.
    if (header_.is_run || !spec.is(kInvokesScript)) note_reply(spec, replies_.front());
    const bool fits = result.reply.size() + replies_.front().size() <= task.max_reply_bytes;
    result.reply += fits ? std::string_view(replies_.front()) : kReplyOverLimit;
    all_fit &= fits && replies_.front() != kReplyOverLimit;
    replies_.pop_front();
    if (task.as<OwnedArguments>() == nullptr) result.reply_ends.push_back(result.reply.size());
  });
  return all_fit;
}

void RequestProgram::note_reply(const CommandSpec& spec, std::string_view reply) {
  may_have_effect_ |= ((spec.flags & kWrite) != 0 || is_publication(spec)) && !is_refusal_reply(reply);
  if (classify_reply(reply).reason == ErrorClass::Reason::kClosedShard &&
      !is_mutant(TransactionMutant::kCommitsBesideRefusal))
    refusal_ = reply.substr(1, reply.size() - 3);
}

// ---- scripts

// Precondition: the earlier commands on which it may depend have run.
bool RequestProgram::run_script(const Task& task, const PlannedCommand& command, std::string& reply) {
  OpenBranch* const home = host_.enter_home();
  if (home == nullptr) return false;
  std::vector<std::string_view> words;
  words.reserve(command.words.size());
  for (const std::string_view word : command.words) words.push_back(home->evaluation().keep(word));
  resp::OutputBuffer out;
  resp::Writer writer = task.reply_writer(out);
  Call call = turn_.make_call(task, *command.spec, words, command.database, writer);
  call.router = &router_;
  call.now_ms = header_.timestamp.ms();
  call.position = command.position - first_position_;
  PausingScript script(turn_.scripts(), host_);
  const auto run_command = [&](Call& inner) {
    const size_t reply_start = inner.reply().position();
    const Outcome outcome = call_from_script(script, inner, command.position);
    if (outcome == Outcome::kDone) note_reply(*inner.spec, inner.reply().out().view().substr(reply_start));
    return outcome;
  };
  const auto pause = [&] { return script.while_paused([this] { return host_.yield(); }); };
  const RunningCommandScope running(*call.spec);
  const Result<> ran = script.run(call, {home_.id(), run_command, {.in_transaction = true}, pause},
                                  [&] { home_.commands().run_nested(call); });
  if (started_ != nullptr) started_->was_killed = script.was_killed();
  if (!ran) host_.fail(ran.error().message);
  reply = out.view();
  collect_events(command.position);
  // An earlier EVAL may have stored the script only in the shard of its keys so far.
  if (host_.enter_home() != nullptr && header_.is_run &&
      classify_reply(reply).reason == ErrorClass::Reason::kMissingScript)
    host_.return_run();
  return host_.enter_home() != nullptr;
}

// Takes the events that a script has caused in the home branch. Call it before any other command may use that branch.
void RequestProgram::collect_events(uint32_t position) {
  OpenBranch* const home = header_.is_run ? host_.enter_home() : nullptr;
  if (home != nullptr) host_.add_events(position, take_events(home->evaluation().events()));
}

// Any outcome but kDone stops the script.
Outcome RequestProgram::call_from_script(PausingScript& script, Call& call, uint32_t position) {
  if (!header_.is_run) note_keys(call, started_ != nullptr ? *started_ : *alone_);
  if (!scripts_.may_call(call)) host_.retry();
  OpenBranch* const home = may_run(*call.spec) ? host_.enter_home() : nullptr;
  if (home == nullptr) return Outcome::kWait;
  call.resolve_rules = &turn_.settings().resolutions;  // the settings may have been replaced during a pause
  const bool at_home = call.options.confined || router_.only_shard(*call.spec, call.args, home_.id()) == home_.id();
  if (at_home && needs_min_replicas(*call.spec) && home_.lacks_min_replicas()) {
    host_.fail(kNoReplicasError);  // as at any other shard, so that no part of the script takes effect
    return Outcome::kWait;
  }
  if (at_home && !home_.records().reserve_refuses(call.spec->flags) && !home->branch().locks.disturbed() &&
      home->try_lock(call)) {
    // A command that pauses starts again as a call to the branch.
    std::unique_ptr<CommandState> slices;
    if (header_.in_slices) call.nested_state = &slices;
    const Outcome outcome = home->run(call);
    call.nested_state = nullptr;
    if (outcome != Outcome::kDone && outcome != Outcome::kAgain) host_.retry();
    if (outcome != Outcome::kAgain) return outcome;
  }
  collect_events(position);
  std::string reply;
  // A run's rounds serve several requests. If one of them lacks memory, the run returns.
  if (call.denies_oom || !header_.is_run) host_.deny_oom(call.denies_oom);
  const OwnedArguments words(call.args);  // those of the call vanish with the home branch
  const bool answered = script.while_paused([&] {
    return planner_.start({call.spec, words.words(), call.selected_database(), call.writer->protocol(), true, nullptr,
                           position, &words},
                          reply) &&
           scripts_.flush() && host_.enter_home() != nullptr;
  });
  if (!header_.is_run) host_.deny_oom(false);
  if (answered) call.reply().raw(reply);
  return answered ? Outcome::kDone : Outcome::kWait;
}

}  // namespace capstan
