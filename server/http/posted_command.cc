#include "server/http/posted_command.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "base/text.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/table/arity.h"
#include "server/table/key_positions.h"
#include "server/table/misplaced_level.h"

namespace capstan::http {
namespace {

using WordViews = std::span<const std::string_view>;

// Besides those that a flag or a trait identifies.
constexpr std::string_view kStatefulCommands[] = {
    "client|capa", "client|no-evict", "client|no-touch", "client|reply", "client|setname", "client|tracking", "monitor",
    "readonly",    "readwrite",       "replconf",        "sync"};

// A second run of these writes leaves the data as the first one did. That does not hold for ZADD with INCR.
constexpr std::string_view kIdempotentWrites[] = {
    "bf.add",   "bf.madd",   "del",    "expire", "expireat", "geoadd",   "hdel",    "hmset",     "hset",  "hsetnx",
    "json.set", "kv.delete", "kv.put", "mset",   "msetnx",   "persist",  "pexpire", "pexpireat", "pfadd", "psetex",
    "sadd",     "set",       "setbit", "setex",  "setnx",    "setrange", "srem",    "unlink",    "zadd",  "zrem"};

std::string take_argument(Json& argument) {
  if (argument.is_string()) return std::move(argument.get_ref<std::string&>());
  if (argument.is_number()) return number_text(argument);
  if (argument.size() != 1 || !argument.contains(kBase64Tag) || !argument[kBase64Tag].is_string())
    throw Refusal(R"(an argument must be a string, a number or {"$base64": "..."})");
  std::string bytes;
  if (!absl::Base64Unescape(argument[kBase64Tag].get_ref<const std::string&>(), &bytes))
    throw Refusal("an argument is not valid base64");
  return bytes;
}

// This and resolve_command() follow CommandChecks.
WordViews without_level_prefix(WordViews words) {
  const CommandSpec* const spec = find_command(words[0]);
  if (spec == nullptr || !spec->is(kLevelPrefix) || words.size() < 3 || !parse_level(words[1])) return words;
  const Result<ParsedConsistency> prefix = parse_consistency(words.subspan(1));
  if (!prefix) throw Refusal(prefix.error().message.substr(prefix.error().message.find(' ') + 1));
  return 1 + prefix->used == words.size() ? words : words.subspan(1 + prefix->used);
}

const CommandSpec& resolve_command(WordViews words) {
  const CommandSpec* const spec = find_command(words[0]);
  if (spec == nullptr) throw Refusal("unknown command " + in_quotes(words[0]));
  if (spec->subcommands.empty() || words.size() < 2) return *spec;
  const CommandSpec* const subcommand = find_subcommand(*spec, words[1]);
  if (subcommand == nullptr) throw Refusal("unknown subcommand " + in_quotes(words[1]) + " of " + in_quotes(words[0]));
  return *subcommand;
}

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> names) {
  return std::ranges::any_of(names, [word](std::string_view name) { return same_word(word, name); });
}

// Returns the alternative to a command that changes the connection; nullptr for any other command.
const char* stateless_alternative(const CommandSpec& spec, WordViews words) {
  if (spec.is(kSelectsDatabase)) return "the parameter 'db'";
  if (spec.group == "transactions") return "'commands' with 'atomic' or 'if'";
  if (spec.is(kLevelPrefix)) {
    if (words.size() == 1 || (words.size() == 2 && is_one_of(words[1], {"get", "help", "token"}))) return nullptr;
    if (!parse_level(words[1]) && !is_one_of(words[1], {"literal", "order", "reset"}))
      throw Refusal("unknown consistency level " + in_quotes(words[1]) + "; use STRONG, EVENTUAL or LOCAL");
    return "the parameter 'consistency', or one prefix before a command";
  }
  const bool stateful = (spec.flags & kNoAuth) != 0 ||
                        spec.is(kSubscribes | kUnsubscribes | kNamesLibrary | kChoosesCaching) ||
                        std::ranges::contains(kStatefulCommands, command_full_name(spec));
  return stateful ? "a Redis client" : nullptr;
}

}  // namespace

ApiResult command_error(const Json& reply) {
  std::string_view text = error_text(reply);
  const ErrorClass& cause = classify_error(without_exec_abort(text));
  if (cause.is_temporary_refusal() || cause.reason == ErrorClass::Reason::kPermission) text = without_exec_abort(text);
  ApiResult error = api_error(error_reply(text));
  if (error.status == 503 && !classify_error(text).is_temporary_refusal()) error.status = 400;
  return error;
}

PostedCommand::PostedCommand(Json arguments, const Session& session) {
  if (!arguments.is_array() || arguments.empty()) throw Refusal(R"(a command must be an array such as ["GET", "k"])");
  words_.reserve(arguments.size());
  for (Json& argument : arguments) words_.push_back(take_argument(argument));
  arguments.clear();  // much cheaper than its destructor
  const absl::InlinedVector<std::string_view, 16> all(words_.begin(), words_.end());
  WordViews words = without_level_prefix(all);
  spec_ = &resolve_command(words);
  if (const char* const alternative = stateless_alternative(*spec_, words)) {
    throw Refusal(400, "NEEDS_CONNECTION",
                  in_quotes(command_full_name(*spec_)) + " needs a connection of its own; use " + alternative);
  }
  name_at_ = all.size() - words.size();
  if ((spec_->flags & kTrailingLevel) != 0)
    words = words.first(find_trailing_consistency(words, words_needed(*spec_)).value_or(words.size()));
  if (words.size() != all.size()) {
    options_at_ = (name_at_ != 0 ? 0 : words.size()) + 2;
    if (const auto own = parse_consistency(WordViews(all).subspan(options_at_ - 1))) own_level_ = own->consistency;
  }
  if (!arity_fits(*spec_, words.size()))
    throw Refusal("wrong number of arguments for " + in_quotes(command_full_name(*spec_)) + " command");
  // The request's level or token would become a prefix, after which the words are data.
  if (options_at_ == 0 && find_misplaced_level(*spec_, words) == MisplacedLevel::kAmbiguous)
    throw Refusal(ambiguous_level_error(*spec_));
  if (spec_->scope != Scope::kConnection)
    for_each_key(*spec_, words, [&](size_t key) { keys_.emplace_back(words[key]); });
  permitted_ = AccessControl::allows(session, *spec_, words);
  const Router& router = session.host.router();
  for (const std::string& key : keys_) shards_.push_back(router.shard_of(key));
  if (spec_->scope == Scope::kEveryShard)
    for (const ShardId shard : router.table().ids()) shards_.push_back(shard);
  if (shards_.empty()) shards_.push_back(0);
  std::ranges::sort(shards_);
  shards_.erase(std::unique(shards_.begin(), shards_.end()), shards_.end());
}

// Follows check_request_id() of CommandChecks.
bool PostedCommand::takes_token() const {
  return (spec_->scope != Scope::kConnection || (spec_->flags & kChangeFeed) != 0) &&
         own_level_.level == Level::kStrong && !has_own_id();
}

// Leaves out a script, because EVAL may follow NOSCRIPT. The command's own token still tells scripts apart.
uint64_t PostedCommand::digest(uint64_t before) const {
  const std::vector<std::string_view> all(words_.begin(), words_.end());
  const WordViews words = WordViews(all).first(name_at_ == 0 && options_at_ != 0 ? options_at_ - 2 : all.size());
  return hash_command(words.subspan(name_at_ + (spec_->is(kInvokesScript) ? 2 : 0)), before);
}

bool PostedCommand::repeats_effect() const {
  if (!may_write() || spec_->scope == Scope::kConnection) return false;
  const auto is_incr = [](const std::string& word) { return same_word(word, "incr"); };
  if (spec_->name == "zadd" && std::ranges::any_of(std::span(words_).subspan(name_at_ + 2), is_incr)) return true;
  return !std::ranges::contains(kIdempotentWrites, command_full_name(*spec_));
}

bool PostedCommand::only_reads_keys() const {
  return !keys_.empty() && (spec_->flags & (kReadonly | kBlocking | kScripting)) == kReadonly;
}

void PostedCommand::add_to(Exchange& exchange, const RequestLevel& request, std::string_view token) const {
  const Words level = request.for_request(reads()).prefix(options_at_ == 0 ? token : "");
  if (!level.empty()) {
    std::vector<std::string_view> all(level.begin(), level.end());
    all.insert(all.end(), words_.begin(), words_.end());
    // The second test is for a command that was renamed to one of the prefix's options.
    const WordViews own = WordViews(all).subspan(level.size());
    if (without_level_prefix(own).size() != own.size()) throw Refusal("CONSISTENCY is given twice");
    if (without_level_prefix(all).size() != own.size())
      throw Refusal("rename-command keeps this command from taking a consistency level");
  }
  if (options_at_ == 0 || token.empty()) {
    exchange.add(words_, level);
  } else {
    Words words = words_;
    words.insert(words.begin() + static_cast<ptrdiff_t>(options_at_), {"ONCE", std::string(token)});
    exchange.add(words, level);
  }
  exchange.may_block |= (spec_->flags & kBlocking) != 0;
}

// A script keeps the writes before its error, and chooses the error's text. Other commands may fail in one place, after
// they have changed another shard, node or server.
bool PostedCommand::may_have_written(const Json& reply, int status) const {
  if (!permitted_ || (spec_->flags & kReadonly) != 0) return false;
  if (spec_->is(kInvokesScript))
    return !spec_->is(kNamesScript) || classify_error(error_text(reply)).reason != ErrorClass::Reason::kMissingScript;
  if (spec_->keys.listed != 0) return true;  // MIGRATE
  return status == 503 && (shards_.size() > 1 || (spec_->flags & kAdmin) != 0);
}

ApiResult PostedCommand::take_result(Json& reply) const {
  ApiResult result;
  if (!is_error(reply)) {
    result.body["result"] = std::move(reply);
    return result;
  }
  result = command_error(reply);
  const bool applied = result.body.at("applied") == true;
  // A missed quorum describes only one of the shards.
  if (applied ? result.status == 504 && shards_.size() > 1 : may_have_written(reply, result.status)) {
    result.body["applied"] = nullptr;
    if (result.status == 503) result.status = 504;
  }
  return result;
}

}  // namespace capstan::http
