#include "server/execution/forwarding/forwarding.h"

#include <algorithm>
#include <string>

#include "base/shared_bytes.h"
#include "server/acl/users.h"
#include "server/replication/peer_message.h"
#include "server/table/arity.h"

namespace capstan {
namespace {

constexpr std::string_view kVersion = "1";
constexpr std::string_view kCommand = "command";
constexpr std::string_view kExec = "exec";
constexpr std::string_view kWatch = "watch";
constexpr std::string_view kHolders = "holders";
constexpr std::string_view kOnce = "once";
constexpr std::string_view kAfter = "after";
constexpr std::string_view kCallerOption = "caller";
constexpr std::string_view kUserOption = "user";
constexpr std::string_view kImporterOption = "import";
constexpr std::string_view kMaxAge = "maxage";
constexpr std::string_view kMaxReply = "maxreply";
constexpr std::string_view kNoTouch = "notouch";
constexpr std::string_view kDefaultTimeout = "default";
constexpr std::string_view kChain = "chain";
constexpr std::string_view kSeen = "seen";
constexpr std::string_view kTraceOption = "trace";
constexpr std::string_view kWriteQuorum = "w";
constexpr std::string_view kReadQuorum = "r";
constexpr std::string_view kOptionalRead = "optional";
constexpr std::string_view kInstead = "instead";
constexpr std::string_view kDone = "done";
constexpr std::string_view kRefused = "refused";
constexpr std::string_view kBlocked = "blocked";
constexpr std::string_view kResume = "resume";
constexpr std::string_view kAsTimeout = "timeout";
constexpr std::string_view kWithError = "error";
constexpr std::string_view kAbandoned = "abandoned";
constexpr std::string_view kAborted = "aborted";
constexpr std::string_view kBranch = "branch";
constexpr std::string_view kTransferStep = "step";
constexpr std::string_view kReach = "reach";
constexpr std::string_view kProbe = "probe";
constexpr std::string_view kEarlier = "earlier";
constexpr std::string_view kCovered = "covered";
constexpr std::string_view kRunIdentity = "runid";
constexpr std::string_view kSpanned = "spanned";
constexpr std::string_view kTicket = "ticket";
constexpr std::string_view kLost = "lost";
constexpr std::string_view kLoneReads = "reads";
// In the order of Answer::Outcome.
constexpr std::string_view kOutcomeWords[] = {kDone,   kRefused,  kBlocked, "running",
                                              "spans", "decided", kLost,    "notrun"};

enum ReachFlag : unsigned {
  kOtherShards = 1,
  kSpansShards = 2,
  kTentative = 4,
  kTracksKeys = 8,
  kEndsWithError = 16,
  kIsRun = 32
};

// SpanningPart::positions as one word.
struct Positions {
  std::vector<std::pair<ShardId, Dot>> all;

  void encode(Encoder& out) const {
    for (const auto& [shard, dot] : all) {
      out.varint(shard);
      out.u64(dot.log.value);
      out.varint(dot.number);
    }
  }
  static Positions decode(Decoder& in) {
    Positions positions;
    while (in.remaining() > 0) {
      const auto shard = static_cast<ShardId>(in.varint());
      positions.all.emplace_back(shard, Dot{LogId{in.u64()}, in.varint()});
    }
    return positions;
  }
};

Error malformed(std::string_view what) { return {ErrorCode::kInvalid, "malformed " + std::string(what)}; }

// Precondition: the task has blocked.
std::string_view resume_point(const Task& task) {
  return task.state ? task.awaited().resume_point : std::string_view();
}

// A run travels as an EXEC without watched keys, and with the flag kIsRun.
void write_transaction(MessageWriter& message, const Task& task) {
  write_fields(message, kExec, task.watched_keys().size());
  for (const WatchedKey& key : task.watched_keys()) write_fields(message, key.database, key.name, key.digest);
  for (const TransactionCommand& command : task.commands()) {
    write_fields(message, command.database, command_full_name(*command.spec), command.arguments.words().size());
    for (const std::string_view word : command.arguments.words()) message.word(word);
  }
}

// The permissions travel along, because the receiver may not have the latest version of the user.
void write_caller(MessageWriter& message, const acl::ScriptCaller& caller) {
  write_fields(message, caller.user ? kCallerOption : kUserOption, caller.name);
  if (!caller.user) return;
  write_fields(message, caller.user->describe_permissions(), caller.client_info);
}

bool read_caller(WordReader& words, Task& task) {
  const std::string_view name = words.next();
  const Result<acl::UserSnapshot> user = acl::parse_user(name, acl::split_rules(words.next()), false);
  if (user)
    task.caller =
        std::make_shared<acl::ScriptCaller>(acl::ScriptCaller{*user, std::string(words.next()), std::string(name)});
  return user.ok();
}

void write_request_id(MessageWriter& message, const RequestId& id) {
  write_fields(message, id.client, id.serial);
  if (id.is_token()) message.number(id.ttl_ms);
}

RequestId read_request_id(WordReader& words) {
  RequestId id{std::string(words.next()), words.number<uint64_t>()};
  if (id.is_token()) id.ttl_ms = words.number<uint32_t>();
  return id;
}

void write_ticket(MessageWriter& message, const Task& task) {
  const CallTicket& ticket = task.ticket;
  write_fields(message, kTicket, ticket.caller, ticket.number, ticket.term, ticket.follows_calls ? 1U : 0U);
  if (ticket.is_lost) write_fields(message, kLost, ticket.since, ticket.since_term);
  if (task.is_run()) write_fields(message, kLoneReads, task.as<Run>()->lone_reads);
}

bool read_ticket_option(WordReader& words, std::string_view kind, Task& task) {
  CallTicket& ticket = task.ticket;
  if (kind == kTicket && task.level() == Level::kStrong) {
    ticket = {words.number<uint64_t>(), words.number<uint64_t>(), words.number<consensus::Term>()};
    ticket.follows_calls = words.number<unsigned>() != 0;
  } else if (kind == kLost && ticket.number != 0) {
    ticket.is_lost = true;
    ticket.since = words.number<consensus::Index>();
    ticket.since_term = words.number<consensus::Term>();
  } else if (kind == kLoneReads && task.is_run()) {
    task.as<Run>()->lone_reads = words.next();
  } else {
    return false;
  }
  return words.ok();
}

// What is asked besides the command.
void write_options(MessageWriter& message, const Task& task, int64_t now_ms) {
  if (task.consistency.id) {
    message.word(kOnce);
    write_request_id(message, *task.consistency.id);
  }
  if (task.consistency.importer != 0) write_fields(message, kImporterOption, task.consistency.importer);
  if (!task.consistency.after.empty()) write_fields(message, kAfter, task.consistency.after);
  if (task.consistency.max_age_ms >= 0)
    write_fields(message, kMaxAge, static_cast<uint64_t>(task.consistency.max_age_ms));
  for (const auto& [name, quorum] :
       {std::pair(kWriteQuorum, task.consistency.write), {kReadQuorum, task.consistency.read}}) {
    if (!quorum.is_set()) continue;
    write_fields(message, name, quorum_text(quorum));
  }
  if (task.consistency.read_use == ReadUse::kOptional) message.word(kOptionalRead);
  if (task.max_reply_bytes != resp::Writer::kNoLimit) write_fields(message, kMaxReply, task.max_reply_bytes);
  if (task.options.no_touch) message.word(kNoTouch);
  if (task.consistency.has_default_timeout) message.word(kDefaultTimeout);
  if (task.consistency.trace.sampled) write_fields(message, kTraceOption, task.consistency.trace.traceparent());
  if (task.freshness.chain != 0) write_fields(message, kChain, task.freshness.chain);
  if (task.freshness.seen) write_fields(message, kSeen, *task.freshness.seen);
  if (task.has_blocked()) {
    write_fields(message, kBlocked, static_cast<uint64_t>(std::max<int64_t>(now_ms - task.blocking->since_ms, 0)));
    if (!resume_point(task).empty()) write_fields(message, kResume, resume_point(task));
  }
}

void write_spanning_options(MessageWriter& message, const Task& task) {
  if (task.spans || (!task.options.confined && task.invokes_script())) {
    message.word(kReach);
    message.number((task.options.confined ? 0U : kOtherShards) | (task.spans ? kSpansShards : 0U) |
                   (task.spanning->tentative ? kTentative : 0U) | (task.is_run() ? kIsRun : 0U) |
                   (task.spans && task.blocking->unblock == Unblock::kWithError ? kEndsWithError : 0U) |
                   (task.spans && task.tracks_keys ? kTracksKeys : 0U));
  }
  for (const Run::Identity& each : task.is_run() ? task.as<Run>()->identities : std::span<const Run::Identity>()) {
    write_fields(message, kRunIdentity, each.first_command, each.commands, each.is_block ? 1U : 0U);
    write_request_id(message, each.id);
    message.number(each.hash);
  }
  if (task.blocking->probe_waited_ms)
    write_fields(message, kProbe, static_cast<uint64_t>(*task.blocking->probe_waited_ms));
  if (task.spanning->covered_slots) {
    write_fields(message, kCovered, task.spanning->covered_slots->size());
    for (const SlotRange& range : *task.spanning->covered_slots) write_fields(message, range.first, range.end);
  }
  if (!task.spanning->earlier_writes) return;
  for (const auto& [shard, clock] : *task.spanning->earlier_writes) write_fields(message, kEarlier, shard, clock);
}

bool read_spanning_option(WordReader& words, std::string_view kind, Task& task) {
  if (kind == kReach) {
    const auto flags = words.number<unsigned>();
    task.options.confined = (flags & kOtherShards) == 0;
    task.spans = (flags & kSpansShards) != 0;
    if ((flags & kIsRun) != 0) task.payload = Run();
    if ((flags & kTentative) != 0) task.spanning.edit().tentative = true;
    if ((flags & kEndsWithError) != 0) task.blocking.edit().unblock = Unblock::kWithError;
    task.tracks_keys = (flags & kTracksKeys) != 0;
  } else if (kind == kRunIdentity && task.is_run()) {
    task.as<Run>()->identities.push_back({words.number<uint32_t>(), words.number<uint32_t>(),
                                          words.number<unsigned>() != 0, read_request_id(words),
                                          words.number<uint64_t>()});
  } else if (kind == kProbe) {
    task.blocking.edit().probe_waited_ms =
        static_cast<int64_t>(std::min<uint64_t>(words.number<uint64_t>(), uint64_t{1} << 39));
  } else if (kind == kCovered) {
    task.spanning.edit().covered_slots = std::make_unique<std::vector<SlotRange>>();
    for (auto left = words.number<uint32_t>(); left > 0 && words.ok(); --left)
      task.spanning->covered_slots->push_back({words.number<Slot>(), words.number<Slot>()});
  } else if (kind == kEarlier) {
    if (!task.spanning->earlier_writes) task.spanning.edit().earlier_writes = std::make_unique<ShardClocks>();
    const auto shard = words.number<ShardId>();
    (*task.spanning->earlier_writes)[shard] = words.value<Clock>();
  } else {
    return read_ticket_option(words, kind, task);
  }
  return words.ok();
}

bool read_branch(WordReader& words, Task& task) {
  task.payload = std::make_unique<BranchRequest>(words.value<BranchRequest>());
  task.options.confined = false;
  return true;
}

bool read_transfer_step(WordReader& words, Task& task) {
  const bool imports = words.number<unsigned>() != 0;
  task.payload = TransferStep{std::string(words.next()), imports};
  return task.level() == Level::kStrong;
}

// Only commands, transactions and runs span shards, at STRONG, and only a blocking command is a probe.
bool has_fitting_options(const Task& task, bool has_run_flag) {
  const bool is_command = task.as<OwnedArguments>() != nullptr;
  if (task.blocking->probe_waited_ms && !(is_command && (task.spec->flags & kBlocking) != 0)) return false;
  if (has_run_flag) return task.is_run() && task.spans && task.level() == Level::kStrong && !task.consistency.id;
  return !task.spans || (task.level() == Level::kStrong && (is_command || task.as<Transaction>() != nullptr));
}

bool valid_database(Database database) { return database < kUserDatabases; }

bool read_command(WordReader& words, Task& task) {
  task.database = words.number<Database>();
  const std::string_view name = words.next();
  task.payload = OwnedArguments(words.rest());
  task.spec = find_forwarded_command(name, task.words().size());
  return task.spec != nullptr && valid_database(task.database);
}

bool read_transaction(WordReader& words, Task& task) {
  Transaction transaction;
  for (auto watched = words.number<uint32_t>(); watched > 0 && words.ok(); --watched) {
    transaction.watched.push_back({words.number<Database>(), std::string(words.next()), words.number<uint64_t>()});
    if (!valid_database(transaction.watched.back().database)) return false;
  }
  while (words.more()) {
    TransactionCommand& command = transaction.commands.emplace_back();
    command.database = words.number<Database>();
    const std::string_view name = words.next();
    command.arguments = OwnedArguments(words.take(words.number<uint32_t>()));
    command.spec = find_forwarded_command(name, command.arguments.words().size(), true);
    if (command.spec == nullptr || !valid_database(command.database)) return false;
  }
  if (Run* const run = task.as<Run>()) {
    run->commands = std::move(transaction.commands);
    return std::ranges::all_of(run->identities, [run](const Run::Identity& each) {
      return each.commands > 0 && uint64_t{each.first_command} + each.commands <= run->commands.size();
    });
  }
  task.payload = std::move(transaction);
  task.spec = find_by_full_name(kExec);
  return true;
}

bool read_watch(WordReader& words, Task& task) {
  std::vector<WatchedKey>& keys = task.payload.emplace<DigestRequest>().keys;
  while (words.more()) {
    keys.push_back({words.number<Database>(), std::string(words.next())});
    if (!valid_database(keys.back().database)) return false;
  }
  return true;
}

bool read_holders(WordReader& words, Task& task) {
  task.payload = HoldersRequest{words.number<uint64_t>()};
  task.spec = find_by_full_name("wait");
  return true;
}

// The same. False: `kind` is no such thing.
bool read_option(WordReader& words, std::string_view kind, int64_t now_ms, Task& task) {
  if (kind == kOnce) {
    task.consistency.id = read_request_id(words);
  } else if (kind == kImporterOption) {
    task.consistency.importer = words.number<uint64_t>();
  } else if (kind == kAfter) {
    task.consistency.after = words.next();
  } else if (kind == kMaxAge) {
    task.consistency.max_age_ms = words.number<int64_t>();
  } else if (kind == kWriteQuorum || kind == kReadQuorum) {
    const std::optional<Quorum> quorum = parse_quorum(words.next());
    if (!quorum) return false;
    (kind == kWriteQuorum ? task.consistency.write : task.consistency.read) = *quorum;
  } else if (kind == kOptionalRead) {
    task.consistency.read_use = ReadUse::kOptional;
  } else if (kind == kCallerOption) {
    if (!read_caller(words, task)) return false;
  } else if (kind == kUserOption) {
    task.caller = std::make_shared<acl::ScriptCaller>(acl::ScriptCaller{.name = std::string(words.next())});
  } else if (kind == kMaxReply) {
    task.max_reply_bytes = std::min(words.number<size_t>(), resp::Writer::kNoLimit);
  } else if (kind == kNoTouch) {
    task.options.no_touch = true;
  } else if (kind == kDefaultTimeout) {
    task.consistency.has_default_timeout = true;
  } else if (kind == kTraceOption) {
    task.consistency.trace = TraceContext::parse(words.next()).value_or(TraceContext());
  } else if (kind == kSeen) {
    task.freshness.seen = words.value<Clock>();
  } else if (kind == kChain) {
    task.freshness.chain = words.number<uint64_t>();
  } else if (kind == kBlocked) {
    task.blocking.edit().since_ms = now_ms - std::max<int64_t>(words.number<int64_t>(), 0);
    task.state = std::make_unique<Awaited>();
  } else if (kind == kResume && task.state) {
    task.awaited().resume_point = words.next();
  } else {
    return read_spanning_option(words, kind, task);
  }
  return words.ok();
}

bool read_reply_ends(WordReader& words, size_t commands, size_t reply_bytes, std::vector<size_t>& ends) {
  while (words.more()) ends.push_back(words.number<size_t>());
  return words.ok() && ends.size() == commands && std::ranges::is_sorted(ends) &&
         (ends.empty() || ends.back() <= reply_bytes);
}

}  // namespace

const CommandSpec* find_forwarded_command(std::string_view name, size_t arguments, bool in_transaction) {
  const CommandSpec* const spec = find_by_full_name(name);
  if (spec == nullptr || !arity_fits(*spec, arguments)) return nullptr;
  const bool publishes = in_transaction && is_publication(*spec);
  return spec->scope != Scope::kConnection || publishes ? spec : nullptr;
}

uint64_t forwarded_bytes(const Task& task) {
  constexpr uint64_t kPerWord = 16;   // its length, and the ends of two lines
  constexpr uint64_t kPerPart = 128;  // the few short words that go with a key or a transaction's command
  const auto bytes_of = [](const OwnedArguments& arguments) {
    return arguments.bytes() + kPerWord * arguments.words().size();
  };
  uint64_t bytes = task.consistency.after.size();
  if (task.as<OwnedArguments>()) bytes += bytes_of(*task.as<OwnedArguments>());
  if (task.caller)
    bytes += (task.caller->user ? task.caller->user->describe().size() : task.caller->name.size()) +
             task.caller->client_info.size();
  if (task.consistency.id) bytes += task.consistency.id->client.size();
  if (task.branch_request() != nullptr) bytes += task.branch_request()->bytes();
  if (task.as<TransferStep>()) bytes += task.as<TransferStep>()->request.size();
  for (const WatchedKey& key : task.watched_keys()) bytes += key.name.size() + kPerPart;
  for (const TransactionCommand& command : task.commands()) bytes += bytes_of(command.arguments) + kPerPart;
  return bytes;
}

void encode_call(uint64_t id, const Task& task, int64_t now_ms, resp::OutputBuffer& out) {
  if (task.argument_bytes >= kLargeBytes) out.reserve(task.argument_bytes);  // growing would hold the call twice
  MessageWriter message(out);
  write_fields(message, kCallMessage, kVersion, id, task.reply_to.client, task.shard,
               level_name(task.consistency.level), static_cast<uint64_t>(task.protocol),
               static_cast<uint64_t>(task.consistency.timeout_ms));
  write_options(message, task, now_ms);
  write_spanning_options(message, task);
  if (task.ticket.number != 0) write_ticket(message, task);
  if (task.caller) write_caller(message, *task.caller);
  if (const BranchRequest* const request = task.branch_request()) {
    std::string bytes;
    if (task.argument_bytes >= kLargeBytes) bytes.reserve(task.argument_bytes + kLargeBytes);
    Encoder encoder(bytes);
    request->encode(encoder);
    return write_fields(message, kBranch, bytes);
  }
  if (const TransferStep* const step = task.as<TransferStep>()) {
    write_fields(message, kTransferStep, step->imports ? 1 : 0);
    return message.word(step->request);
  }
  if (task.as<Transaction>() || task.is_run()) return write_transaction(message, task);
  if (task.as<DigestRequest>()) {
    message.word(kWatch);
    for (const WatchedKey& key : task.as<DigestRequest>()->keys) write_fields(message, key.database, key.name);
    return;
  }
  if (task.as<HoldersRequest>()) return write_fields(message, kHolders, task.as<HoldersRequest>()->index);
  write_fields(message, kCommand, task.database, command_full_name(*task.spec));
  for (const std::string_view word : task.words()) message.word(word);
}

Result<std::unique_ptr<Task>> decode_call(std::span<const std::string_view> given, int64_t now_ms) {
  WordReader words(given);
  if (words.next() != kCallMessage || words.next() != kVersion) return malformed("call: its version is not 1");
  auto task = std::make_unique<Task>();
  task->remote.emplace();
  task->options.confined = true;
  task->reply_to.place = words.number<uint64_t>();
  task->reply_to.client = words.number<uint64_t>();
  task->shard = words.number<ShardId>();
  const std::optional<Level> level = parse_level(words.next());
  const auto protocol = words.number<unsigned>();
  task->consistency.timeout_ms = words.number<int64_t>();
  if (!words.ok() || !level || (protocol != 2 && protocol != 3)) return malformed("call: its head");
  task->consistency.level = *level;
  task->protocol = static_cast<resp::Protocol>(protocol);
  std::string_view kind = words.next();
  while (read_option(words, kind, now_ms, *task)) kind = words.next();
  const bool has_run_flag = task->is_run();
  const bool known = kind == kCommand        ? read_command(words, *task)
                     : kind == kExec         ? read_transaction(words, *task)
                     : kind == kWatch        ? read_watch(words, *task)
                     : kind == kHolders      ? read_holders(words, *task)
                     : kind == kBranch       ? read_branch(words, *task)
                     : kind == kTransferStep ? read_transfer_step(words, *task)
                                             : false;
  if (!words.ok()) return malformed("call");
  if (!known) return Error{ErrorCode::kNotFound, "a call of a command that this node does not know"};
  if (!has_fitting_options(*task, has_run_flag)) return malformed("call: its options");
  return task;
}

void encode_answer(const Task& task, std::string_view reply, uint64_t weight, const Clock& seen,
                   resp::OutputBuffer& out) {
  MessageWriter message(out);
  write_fields(message, kAnswerMessage, kVersion, task.reply_to.place,
               task.spanning->positions.empty() ? kDone : kSpanned);
  if (!task.spanning->positions.empty()) message.value(Positions{task.spanning->positions});
  // A run that has not committed is answered like a refused EXEC, which needs an error.
  static const std::string returned = encode_error(kRunReturnedError);
  write_fields(message, weight, seen, task.is_run() && reply.empty() ? std::string_view(returned) : reply);
  if (const Run* const run = task.as<Run>()) {
    if (run->ending != Run::Ending::kCommitted) return message.word(kRefused);
    for (const size_t end : run->reply_ends) message.number(end);
  }
  if (task.as<DigestRequest>()) {
    for (const WatchedKey& key : task.as<DigestRequest>()->keys) message.number(key.digest);
  }
  if (task.as<HoldersRequest>())
    write_fields(message, task.as<HoldersRequest>()->index, task.as<HoldersRequest>()->holders);
  if (!task.as<Transaction>()) return;
  if (task.as<Transaction>()->aborted) return message.word(kAborted);
  if (task.as<Transaction>()->refused) return message.word(kRefused);
  if (!task.as<Transaction>()->instead.empty()) write_fields(message, kInstead, task.as<Transaction>()->instead);
  for (const size_t end : task.as<Transaction>()->reply_ends) message.number(end);
}

void encode_notice(const Task& task, Answer::Outcome outcome, resp::OutputBuffer& out, std::string_view detail) {
  MessageWriter message(out);
  write_fields(message, kAnswerMessage, kVersion, task.reply_to.place, kOutcomeWords[static_cast<size_t>(outcome)]);
  if (!detail.empty()) message.word(detail);
}

void encode_running(const Task& task, int64_t more_ms, resp::OutputBuffer& out) {
  encode_notice(task, Answer::Outcome::kRunning, out, std::to_string(std::min<int64_t>(more_ms, UINT32_MAX)));
}

void encode_blocked(const Task& task, resp::OutputBuffer& out) {
  encode_notice(task, Answer::Outcome::kBlocked, out, resume_point(task));
}

void encode_unsupported(std::string_view id, std::string_view node, resp::OutputBuffer& out) {
  MessageWriter message(out);
  write_fields(message, kAnswerMessage, kVersion, id, kDone, 0, Clock());
  message.word("-ERR node " + std::string(node) +
               " does not support this command or one of its options: upgrade it\r\n");
  message.word(kRefused);
}

void encode_unblock(const UnblockRequest& request, resp::OutputBuffer& out) {
  MessageWriter message(out);
  write_fields(message, kUnblockMessage, kVersion, request.id);
  message.word(request.how == Unblock::kWithError   ? kWithError
               : request.how == Unblock::kAbandoned ? kAbandoned
                                                    : kAsTimeout);
}

Result<UnblockRequest> decode_unblock(std::span<const std::string_view> given) {
  WordReader words(given);
  if (words.next() != kUnblockMessage || words.next() != kVersion) return malformed("unblock: its version is not 1");
  UnblockRequest request;
  request.id = words.number<uint64_t>();
  const std::string_view how = words.next();
  if (!words.ok() || (how != kAsTimeout && how != kWithError && how != kAbandoned)) return malformed("unblock");
  request.how = how == kWithError ? Unblock::kWithError : how == kAbandoned ? Unblock::kAbandoned : Unblock::kAsTimeout;
  return request;
}

Result<Answer> decode_answer(std::span<const std::string_view> given) {
  WordReader words(given);
  if (words.next() != kAnswerMessage || words.next() != kVersion) return malformed("answer: its version is not 1");
  Answer answer;
  answer.id = words.number<uint64_t>();
  const std::string_view kind = words.next();
  const auto* const known = std::ranges::find(kOutcomeWords, kind == kSpanned ? kDone : kind);
  if (known == std::end(kOutcomeWords)) return malformed("answer");
  answer.outcome = static_cast<Answer::Outcome>(known - kOutcomeWords);
  if (answer.outcome == Answer::Outcome::kRunning) answer.more_ms = words.number<uint32_t>();
  if (kind == kSpanned) answer.positions = words.value<Positions>().all;
  if (!words.ok()) return malformed("answer");
  if (answer.outcome == Answer::Outcome::kBlocked) answer.more = words.rest();
  if (answer.outcome != Answer::Outcome::kDone) return answer;
  answer.weight = words.number<uint64_t>();
  answer.seen = words.value<Clock>();
  answer.reply = words.next();
  if (!words.ok()) return malformed("answer");
  answer.more = words.rest();
  return answer;
}

bool take_answer(const Answer& answer, Task& task) {
  if (!answer.positions.empty()) task.spanning.edit().positions = answer.positions;
  const bool refused = answer.more.size() == 1 && answer.more[0] == kRefused;
  WordReader words(answer.more);
  if (Run* const run = task.as<Run>()) {
    run->ending = refused ? failed_run_ending(task, classify_reply(answer.reply)) : Run::Ending::kCommitted;
    return refused || read_reply_ends(words, run->commands.size(), answer.reply.size(), run->reply_ends);
  }
  if (refused && !task.as<Transaction>()) return true;
  if (task.as<DigestRequest>()) {
    for (WatchedKey& key : task.as<DigestRequest>()->keys) key.digest = words.number<uint64_t>();
    return words.ok() && !words.more();
  }
  if (task.as<HoldersRequest>()) {
    task.as<HoldersRequest>()->index = words.number<uint64_t>();
    task.as<HoldersRequest>()->holders = words.number<uint32_t>();
    return words.ok() && !words.more();
  }
  if (!task.as<Transaction>()) return true;
  Transaction& transaction = *task.as<Transaction>();
  transaction.aborted = answer.more.size() == 1 && answer.more[0] == kAborted;
  transaction.refused = refused;
  if (transaction.aborted || transaction.refused) return true;
  if (answer.more.size() >= 2 && answer.more[0] == kInstead) transaction.instead = words.take(2)[1];
  return read_reply_ends(words, transaction.commands.size(), answer.reply.size(), transaction.reply_ends);
}

}  // namespace capstan
