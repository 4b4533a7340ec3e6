#include "server/client/command_checks.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "quorum/quorums/token.h"
#include "server/acl/user.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"
#include "server/client/row_room.h"
#include "server/client/write_pause.h"
#include "server/table/arity.h"
#include "server/table/key_positions.h"
#include "server/table/misplaced_level.h"
#include "server/table/required_levels.h"

namespace capstan {
namespace {

// As much of a client's words as Redis repeats in an error.
constexpr size_t kMaxQuotedBytes = 128;

// Redis prints words as C strings.
std::string_view up_to_nul(std::string_view word) { return word.substr(0, word.find('\0')); }

std::string unknown_command(std::span<const std::string_view> words) {
  std::string rest;
  for (size_t i = 1; i < words.size() && rest.size() < kMaxQuotedBytes; ++i) {
    const std::string_view word = up_to_nul(words[i]).substr(0, kMaxQuotedBytes - rest.size());
    rest.append("'").append(word).append("' ");
  }
  const std::string_view name = up_to_nul(words[0]).substr(0, kMaxQuotedBytes);
  return "ERR unknown command '" + std::string(name) + "', with args beginning with: " + rest;
}

// To a client of RESP2 a message is an array like any reply's.
bool lost_among_messages(const Session& session, const CommandSpec& spec) {
  return session.has(kSubscribed) && session.protocol == resp::Protocol::kResp2 && (spec.flags & kWhileSubscribed) == 0;
}

std::string unknown_subcommand(const CommandSpec& container, std::string_view word) {
  std::string name(container.name);
  for (char& c : name) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 0x20) : c;
  return "ERR unknown subcommand '" + std::string(word.substr(0, kMaxQuotedBytes)) + "'. Try " + name + " HELP.";
}

bool is_offered(const Session& session, const CommandSpec& spec) {
  return session.listener != ListenerKind::kSentinel || spec.is(kOnSentinelPort);
}

// Returns the error, or nothing. A token also fits MULTI and a queued command, and then is that of the transaction.
std::string check_request_id(const Session& session, const CommandSpec& spec, RequestId& id) {
  const bool is_queued = session.has(kInMulti) && (spec.flags & kNotQueued) == 0;
  if (id.is_token()) {
    id.bind_token(session.user->name(), session.host.settings().once_ttl_ms);
  } else if (is_queued) {
    return "ERR in MULTI, ID belongs to EXEC";
  } else if (session.host.turn().active_protocol().supports(Capability::kUserIds)) {
    id.bind_name(session.user->name());
  }
  const std::optional<Consistency>& named = session.queue_named_level;
  if (named && named->id && named->id->client != id.client) return "ERR the transaction already has another token";
  if (spec.scope != Scope::kConnection || spec.is(kRunsTransaction) || (spec.flags & kChangeFeed) != 0 || is_queued ||
      (id.is_token() && spec.is(kBeginsTransaction)))
    return {};
  return "ERR " + id.option() + " is for commands that need a shard, and for EXEC";
}

// Finds a trailing CONSISTENCY without a valid level. After FIELD, or a condition such as IFEQ, the word is data.
std::optional<size_t> find_misspelt_level(const CommandSpec& spec, std::span<const std::string_view> words) {
  for (size_t i = words_needed(spec); i < words.size(); ++i) {
    if (!same_word(words[i], "consistency")) continue;
    const bool may_be_data =
        i + 1 == words.size() || same_word(words[i - 1], "field") || same_word(words[i - 1].substr(0, 2), "if");
    if (spec.arity > 0 || !may_be_data) return i;
  }
  return std::nullopt;
}

// A rate limiter opens its window with the value 0. Redlock's script takes only a hexadecimal token and a TTL.
bool looks_like_lock(const CommandSpec& spec, std::span<const std::string_view> words) {
  const auto is_nx = [](std::string_view word) { return same_word(word, "nx"); };
  if (spec.name == "setnx" || (spec.name == "set" && words.size() > 3 && std::ranges::any_of(words.subspan(3), is_nx)))
    return words[2] != "0";
  if ((spec.flags & kScripting) == 0 || words.size() != counted_keys(spec, words) + 5) return false;
  const std::string_view token = words[words.size() - 2];
  return token.size() == 32 && token.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

// Adds the commands of an open transaction.
RequestSize with_queue(const Session& session, RequestSize size) { return size += session.queue_size; }

}  // namespace

bool CommandChecks::fits_in_memory(const Session& session, const RequestSize& size) {
  const uint64_t cost = host_.request_limit().cost(with_queue(session, size));
  if (cost > host_.request_limit().bytes) return false;
  host_.row_room().expect(cost);
  return true;
}

// The transaction can no longer run, so its commands are freed now.
void CommandChecks::reject_as_too_large(Connection& connection, const RequestSize& size) {
  Session& session = connection.session;
  const std::string error = host_.request_limit().error(with_queue(session, size));
  session.drop_queue();
  const bool was_skipping = session.has(kReplySkip);
  session.begin_skipped_reply();
  reject(connection, error);
  session.set(kReplySkip, was_skipping);
}

CommandChecks::Next CommandChecks::validate(Connection& connection, Request& request) {
  const bool answered =
      strip_prefix(connection, request) == Next::kAnswered || resolve(connection, request) == Next::kAnswered ||
      strip_trailing(connection, request) == Next::kAnswered || check(connection, request) == Next::kAnswered;
  return answered ? Next::kAnswered : check_misplaced_level(connection, request);
}

CommandChecks::Next CommandChecks::check_misplaced_level(Connection& connection, const Request& request) {
  if (request.own_level || connection.session.has_literal_arguments) return Next::kGoOn;
  const CommandSpec& spec = *request.spec;
  const MisplacedLevel found = find_misplaced_level(spec, request.words);
  if (found == MisplacedLevel::kLikelyData)
    host_.shared().mistakes().note_misplaced_level(spec, connection.session.peer_address);
  if (found != MisplacedLevel::kAmbiguous) return Next::kGoOn;
  reject(connection, "ERR " + ambiguous_level_error(spec), &spec);
  return Next::kAnswered;
}

CommandChecks::Next CommandChecks::strip_prefix(Connection& connection, Request& request) {
  if (request.words.size() < 3 || !parse_level(request.words[1])) return Next::kGoOn;
  const CommandSpec* const spec = commands_.look_up(request.words[0]);  // it may have another name, or none
  if (spec == nullptr || !spec->is(kLevelPrefix)) return Next::kGoOn;
  Result<ParsedConsistency> parsed = parse_consistency(request.words.subspan(1));
  if (!parsed) {
    reject(connection, parsed.error().message);
    return Next::kAnswered;
  }
  if (1 + parsed->used == request.words.size()) return Next::kGoOn;  // the connection's level: a command of its own
  request.words = request.words.subspan(1 + parsed->used);
  request.consistency = std::move(parsed->consistency);
  request.own_level = true;
  return Next::kGoOn;
}

CommandChecks::Next CommandChecks::resolve(Connection& connection, Request& request) {
  request.spec = commands_.look_up(request.words[0]);
  if (request.spec == nullptr || !is_offered(connection.session, *request.spec)) {
    // A browser that was led here to make it send commands to this server: not one of its lines is one.
    if (same_word(request.words[0], "post") || same_word(request.words[0], "host:")) {
      connection.close_after_output();
      return Next::kAnswered;
    }
    reject(connection, unknown_command(request.words));
    return Next::kAnswered;
  }
  if (request.spec->subcommands.empty() || request.words.size() < 2) return Next::kGoOn;
  const CommandSpec* const subcommand = find_subcommand(*request.spec, request.words[1]);
  if (subcommand == nullptr || !is_offered(connection.session, *subcommand)) {
    reject(connection, unknown_subcommand(*request.spec, request.words[1]));
    return Next::kAnswered;
  }
  request.spec = subcommand;
  return Next::kGoOn;
}

CommandChecks::Next CommandChecks::strip_trailing(Connection& connection, Request& request) {
  if ((request.spec->flags & kTrailingLevel) == 0) return Next::kGoOn;
  std::optional<size_t> at = find_trailing_consistency(request.words, words_needed(*request.spec));
  if (!at) at = find_misspelt_level(*request.spec, request.words);
  if (!at) return Next::kGoOn;
  Result<Consistency> parsed = parse_whole_consistency(request.words.subspan(*at + 1));
  std::string error;
  if (!parsed) {
    error = parsed.error().message;
  } else if (request.own_level) {
    error = "ERR CONSISTENCY is given twice";
  }
  if (!error.empty()) {
    reject(connection, error, request.spec);
    return Next::kAnswered;
  }
  request.words = request.words.first(*at);
  request.consistency = std::move(*parsed);
  request.own_level = true;
  return Next::kGoOn;
}

CommandChecks::Next CommandChecks::check(Connection& connection, Request& request) {
  const CommandSpec& spec = *request.spec;
  const Session& session = connection.session;
  std::string error;
  if (!arity_fits(spec, request.words.size())) {
    error = wrong_arity(spec);
  } else if (session.has(kInReserve) && !host_.clients().reserve().admits(connection, spec, request.words)) {
    // The connection closes without a reply: see Quirk::kIgnoresNamingErrors.
    if (spec.is(kNamesLibrary)) return Next::kAnswered;
    error = kTooManyClientsError;
  } else if (session.has(kStranger) && (spec.flags & kNoAuth) == 0) {
    error = "NOAUTH Authentication required.";
  } else if (!AccessControl::allows(session, spec, request.words)) {
    error = host_.access().refusal(connection.session, spec, request.words);
    // Libraries ignore this refusal, and still need their own replies.
    if (spec.is(kNamesLibrary))
      connection.session.library.note_info(request.words[2], request.words[3], session.is_on_port_of_cluster_clients());
  } else if (lost_among_messages(session, spec)) {
    error = "ERR Can't execute '" + command_full_name(spec) +
            "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
  } else if (session.has(kMonitoring) && (spec.flags & (kWrite | kReadonly | kMayReplicate)) != 0) {
    error = "ERR Replica can't interact with the keyspace";  // as Redis calls a connection that runs MONITOR
  } else if (session.has(kInMulti) && (spec.flags & kNoMulti) != 0) {
    error = "ERR Command not allowed inside a transaction";
  } else if (!request.consistency.after.empty() && !decode_token(request.consistency.after)) {
    error = "ERR AFTER needs a token of CONSISTENCY TOKEN";
  } else if (request.consistency.id) {
    error = check_request_id(session, spec, *request.consistency.id);
  }
  if (error.empty()) return Next::kGoOn;
  reject(connection, error, &spec);
  return Next::kAnswered;
}

bool CommandChecks::postponed(const Connection& connection, const Request& request) const {
  const uint32_t flags = host_.flags();
  if ((flags & (kPausedAll | kPausedWrites)) == 0 || connection.session.listener == ListenerKind::kSentinel)
    return false;
  if ((flags & kPausedAll) != 0) return true;
  WritePause& pause = host_.write_pause();
  if (!request.spec->is(kRunsTransaction)) return pause.holds(*request.spec, request.words);
  return std::ranges::any_of(connection.session.queue, [&pause](const TransactionCommand& queued) {
    return pause.holds(*queued.spec, queued.arguments.words());
  });
}

std::optional<CommandChecks::Next> CommandChecks::redirect(Connection& connection, const Request& request) {
  const Session& session = connection.session;
  if (session.listener != ListenerKind::kRedirect) return Next::kGoOn;
  const bool inherits = session.multi_named_level && !request.own_level;
  const Consistency level = inherits ? *session.queue_named_level : level_of(session, request);
  const Redirector::Verdict verdict = host_.redirector().check(session, *request.spec, request.words, level);
  if (verdict.wait) return std::nullopt;
  if (verdict.error.empty()) return Next::kGoOn;
  reject(connection, verdict.error, request.spec);
  return Next::kAnswered;
}

CommandChecks::Next CommandChecks::queue(Connection& connection, const Request& request) {
  Session& session = connection.session;
  if (request.own_level && !session.has(kInMulti) && request.spec->is(kBeginsTransaction)) {
    session.multi_named_level = true;
    session.queue_named_level = request.consistency;
  }
  if (!session.has(kInMulti) || (request.spec->flags & kNotQueued) != 0) return Next::kGoOn;
  if (request.own_level || (request.spec->scope != Scope::kConnection && !session.multi_named_level)) {
    std::optional<Consistency>& strongest = request.own_level ? session.queue_named_level : session.queue_default_level;
    const Consistency level = level_of(session, request);
    if (!strongest) strongest = level;
    if (*strongest != level) rules_.strengthen(*strongest, level);
  }
  OwnedArguments arguments(request.words);
  const RequestSize size{arguments.bytes(), request.words.size()};
  if (!fits_in_memory(session, size)) {
    reject_as_too_large(connection, size);
    return Next::kAnswered;
  }
  session.queue.push_back({request.spec, session.database, std::move(arguments)});
  session.queue_bytes += sizeof(TransactionCommand) + size.bytes;
  session.queue_size = with_queue(session, size);
  // As in newer versions of Redis.
  if (session.queue_bytes > host_.settings().query_buffer_limit) {
    ++host_.figures()["client_query_buffer_limit_disconnections"];
    connection.close_now();
    return Next::kAnswered;
  }
  resp::OutputBuffer& out = connection.begin_reply();
  out.append(resp::kQueued);
  connection.end_reply(out);
  return Next::kAnswered;
}

Consistency CommandChecks::level_of(const Session& session, const Request& request) const {
  if (request.own_level) return request.consistency;
  if (session.has(kOwnLevel)) return session.consistency;
  // Cluster clients send READONLY on their own, and read from such connections when they have lost a master.
  const bool local_reads = session.has(kLocalReads) && session.listener != ListenerKind::kRedirect;
  // Only a leader lets a command wait, so XREAD BLOCK keeps its usual level. In a transaction it does not wait.
  if (local_reads && (request.spec->flags & kReadonly) != 0 &&
      (session.has(kInMulti) || !may_block(*request.spec, request.words)) &&
      check_required_levels(host_.settings().levels, Level::kLocal, *request.spec, request.words)) {
    return {{Level::kLocal}};
  }
  return rules_.configured_level(*request.spec, request.words, session.user_level);
}

// The strongest level among the commands. A level on MULTI or EXEC stands in for the commands that name none. With
// watched keys EXEC counts as a command, so that no key pattern weakens a compare-and-set. The pattern of a
// watched key can strengthen a user's level, and any default level if it is required.
Consistency CommandChecks::level_of_transaction(const Session& session, const Request& exec) const {
  const std::optional<Consistency>& named = session.queue_named_level;
  const std::optional<Consistency>& by_default = session.queue_default_level;
  const bool exec_counts =
      exec.own_level || (!session.watched.empty() && !session.multi_named_level) || (!named && !by_default);
  Consistency level = exec_counts ? level_of(session, exec) : named ? *named : *by_default;
  if (named) rules_.strengthen(level, *named);
  if (by_default && !exec.own_level) rules_.strengthen(level, *by_default);
  if (session.has(kOwnLevel) || exec.own_level || session.multi_named_level) return level;
  for (const WatchedKey& key : session.watched.keys()) {
    const LevelPolicy::Rule* const rule = host_.settings().levels.patterns().match(key.name);
    if (rule != nullptr && (session.user_level != nullptr || rule->is_required) &&
        rule->consistency.level < level.level)
      rules_.strengthen(level, rule->consistency);
  }
  return level;
}

Result<> CommandChecks::check_level(const Session& session, const Request& request) const {
  const LevelPolicy& policy = host_.settings().levels;
  const Level level = request.consistency.level;
  if (!request.spec->is(kRunsTransaction) || !session.has(kInMulti) || session.queue_failed)
    return check_required_levels(policy, level, *request.spec, request.words);
  for (const TransactionCommand& queued : session.queue) {
    if (Result<> allowed = check_required_levels(policy, level, *queued.spec, queued.arguments.words()); !allowed)
      return allowed;
  }
  for (const WatchedKey& key : session.watched.keys()) {
    if (Result<> allowed = check_required_level(policy, level, key.name); !allowed) return allowed;
  }
  return {};
}

// A restore syncs at its end.
bool CommandChecks::syncs_named_writes(uint32_t flags) const {
  const Settings& settings = host_.settings();
  return (flags & (kWrite | kChangeFeed)) == kWrite && !settings.cluster &&
         settings.append_fsync == Fsync::kEverySecond;
}

// Whether the connection, its login or a key pattern names STRONG. The server's default level does not count.
bool CommandChecks::is_strong_by_rule(const Session& session, const CommandSpec& spec,
                                      std::span<const std::string_view> words) const {
  const auto is_strong = [](const Consistency* named) { return named != nullptr && named->level == Level::kStrong; };
  if (session.has(kOwnLevel)) return is_strong(&session.consistency);
  bool found = is_strong(session.user_level);
  if (const LevelPolicy& policy = host_.settings().levels; !found && policy.has_patterns())
    for_each_key(spec, words, [&](size_t key) { found = found || is_strong(policy.match(words[key])); });
  return found;
}

// An import syncs at its end.
bool CommandChecks::awaits_sync(const Session& session, const Request& request) const {
  if (request.consistency.level != Level::kStrong || request.consistency.importer != 0 ||
      !syncs_named_writes(flags_of(session, *request.spec)))
    return false;
  if (!request.spec->is(kRunsTransaction))
    return request.own_level || is_strong_by_rule(session, *request.spec, request.words);
  const std::optional<Consistency>& named = session.queue_named_level;
  if (request.own_level || (named && named->level == Level::kStrong)) return true;
  return !session.multi_named_level && std::ranges::any_of(session.queue, [&](const TransactionCommand& queued) {
    return is_strong_by_rule(session, *queued.spec, queued.arguments.words());
  });
}

void CommandChecks::note_weak_use(const Session& session, const CommandSpec& spec,
                                  std::span<const std::string_view> words, Level level) {
  if (spec.is(kRunsTransaction) && !session.queue_named_level) {
    for (const TransactionCommand& queued : session.queue)
      note_weak_use(session, *queued.spec, queued.arguments.words(), level);
  }
  const bool blocks = may_block(spec, words) && !session.has(kInMulti);
  if (!blocks && ((spec.flags & kWrite) == 0 || !looks_like_lock(spec, words))) return;
  if (session.has(kOwnLevel) || !host_.settings().cluster) return;
  ClientMistakes& mistakes = host_.shared().mistakes();
  if (session.user_level != nullptr && session.user_level->level == level)
    return mistakes.note_weak_use("login", session.user->name(), blocks);
  const LevelPolicy& policy = host_.settings().levels;
  for_each_key(spec, words, [&](size_t key) {
    const LevelPolicy::Rule* const rule = policy.patterns().match(words[key]);
    if ((rule != nullptr ? rule->consistency : policy.fallback()).level != level) return;
    if (rule != nullptr) return mistakes.note_weak_use("pattern", rule->pattern, blocks);
    mistakes.note_weak_use("default level", level_name(level), blocks);
  });
}

void CommandChecks::reject(Connection& connection, std::string_view message, const CommandSpec* spec) {
  if (spec != nullptr && spec->number) ++host_.stats().command(*spec->number).rejected;
  Session& session = connection.session;
  std::string aborted;
  if (spec != nullptr && spec->is(kRunsTransaction)) {
    aborted = message.starts_with("ERR ") ? message.substr(4) : message;
    aborted.insert(0, kExecAbortPrefix);
    // Clients decide on a retry by the first word.
    if (classify_error(message).cause != ErrorClass::Cause::kInterrupted) message = aborted;
    session.leave_multi();
    session.watched.clear();
  } else if (session.has(kInMulti)) {
    session.queue_failed = true;
  }
  resp::OutputBuffer& out = connection.begin_reply();
  const size_t before = out.size();
  resp::Writer(out, session.protocol).error(message);
  host_.stats().count_error(out.view().substr(before));
  session.audited.replied(connection.next_place(), out.view().substr(before));
  connection.end_reply(out);
}

uint32_t CommandChecks::flags_of(const Session& session, const CommandSpec& spec) {
  uint32_t flags = spec.flags;
  if (session.queue.empty() || !spec.is(kRunsTransaction)) return flags;
  for (const TransactionCommand& queued : session.queue) flags |= queued.spec->flags;
  return flags;
}

}  // namespace capstan
