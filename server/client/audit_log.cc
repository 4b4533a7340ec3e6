#include "server/client/audit_log.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "base/text.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/monitor.h"
#include "server/process/log.h"
#include "server/table/command_info.h"

namespace capstan {
namespace {

// Commands with the flag kAdmin are audited, except for these. They only report, or carry the data of a tool whose
// start is audited.
constexpr std::string_view kUnauditedCommands =
    "acl|dryrun acl|getuser acl|list acl|users capstan|hotkeys capstan|slowlog capstan|traffic "
    "changefeed|apply changefeed|erase "
    "changefeed|history changefeed|read changefeed|stage changefeed|status client|list client|no-evict commandlog|get "
    "commandlog|len config|get latency|doctor latency|graph latency|histogram latency|history latency|latest "
    "module|list rdb.check rdb.consumer rdb.imports rdb.read rdb.scan rdb.stream rdb.usage replconf sentinel|ckquorum "
    "sentinel|get-master-addr-by-name sentinel|master sentinel|masters sentinel|myid sentinel|replicas "
    "sentinel|config sentinel|get-primary-addr-by-name sentinel|primaries sentinel|primary "
    "sentinel|sentinels sentinel|slaves slowlog|get slowlog|len";
constexpr std::string_view kFurtherAuditedCommands =
    "flushall flushdb function|delete function|flush function|kill function|load function|restore migrate "
    "script|flush script|kill swapdb";

// These are audited only with some arguments.
constexpr std::pair<std::string_view, ArgumentTest> kPartlyAuditedCommands[] = {
    {"acl|log", [](AuditLog::Words words) { return same_word(words.back(), "reset"); }},
    {"capstan|config", [](AuditLog::Words words) { return !same_word(words[2], "get"); }},
    {"changefeed|standby", [](AuditLog::Words words) { return !same_word(words[3], "status"); }},
    {"rdb.import", [](AuditLog::Words words) { return !same_word(words[1], "renew"); }},
};

// By CommandSpec::number; nullptr: never.
std::vector<ArgumentTest> audit_tests() {
  constexpr ArgumentTest kAlways = [](AuditLog::Words) { return true; };
  std::vector<ArgumentTest> tests(command_count());
  const auto test_of = [&tests](std::string_view name) -> auto& {
    return tests[command_by_full_name(name).number.value()];
  };
  for (size_t i = 0; i < tests.size(); ++i) tests[i] = (command_by_number(i).flags & kAdmin) != 0 ? kAlways : nullptr;
  for (const std::string_view name : split_at(kUnauditedCommands, " ")) test_of(name) = nullptr;
  for (const std::string_view name : split_at(kFurtherAuditedCommands, " ")) test_of(name) = kAlways;
  for (const auto& [name, test] : kPartlyAuditedCommands) test_of(name) = test;
  return tests;
}

// SLOWLOG hides all arguments of ACL SETUSER and DELUSER, but an audit has to show whose permissions have changed.
std::vector<std::string_view> audited_words(const CommandSpec& spec, AuditLog::Words words) {
  std::vector<std::string_view> shown = redacted(spec, words);
  const std::string name = command_full_name(spec);
  if (name == "acl|deluser") return {words.begin(), words.end()};
  if (name != "acl|setuser") return shown;
  const auto keywords =
      split_at("allchannels allcommands allkeys nocommands nopass off on reset resetconsistency resetpass", " ");
  for (size_t i = 2; i < words.size(); ++i) {
    const bool is_user = i == 2 && words[i].find_first_of("<>#!") == std::string_view::npos;
    const bool is_permission = (words[i].find_first_of("+-~%&") == 0 || lower(words[i]).starts_with("consistency=")) &&
                               !words[i].contains(' ');
    if (is_user || is_permission || std::ranges::contains(keywords, lower(words[i]))) shown[i] = words[i];
  }
  return shown;
}

std::string audit_quoted(const std::string& text) { return '"' + absl::CHexEscape(text) + '"'; }

constexpr uint64_t kCommandLinesPerPeriod = 200;

std::string actor_text(const AuditLog::Actor& actor) {
  constexpr size_t kMaxUserBytes = 128;
  return " user=" + (actor.user.empty() ? "?" : audit_quoted(actor.user.substr(0, kMaxUserBytes))) +
         " address=" + actor.address;
}

}  // namespace

bool AuditLog::covers(const CommandSpec& spec, Words words) {
  static const std::vector<ArgumentTest> tests = audit_tests();
  const ArgumentTest test = spec.number ? tests[*spec.number] : nullptr;
  return test != nullptr && test(words);
}

AuditLog::Actor AuditLog::actor_of(const Session& session) {
  return {AccessControl::user_name(session), session.unix_socket ? "unix" : session.peer_address};
}

// The rest of an error may repeat a password.
std::string AuditLog::outcome_of(std::string_view reply) {
  constexpr size_t kMaxCodeBytes = 32;
  if (!reply.starts_with('-')) return "ok";
  return absl::CHexEscape(std::string(reply.substr(1, std::min(reply.find_first_of(" \r") - 1, kMaxCodeBytes))));
}

void AuditLog::outcome(const Entry& entry, std::string_view result) {
  const std::lock_guard lock(mutex_);
  write(commands_["outcome" + entry.name], kCommandLinesPerPeriod,
        "outcome result=" + std::string(result) + entry.text);
}

std::optional<AuditLog::Entry> AuditLog::command(Source source, const Actor& actor, std::optional<Database> database,
                                                 const CommandSpec& spec, Words words) {
  constexpr std::string_view kEvents[] = {"command", "script", "denied"};
  if (source == Source::kClient && command_full_name(spec) == "changefeed|subscribe" && !same_word(words[4], "note")) {
    subscription(actor, words[3], words[4] != "0");
    return std::nullopt;
  }
  const std::string event(kEvents[static_cast<size_t>(source)]);
  std::string line = actor_text(actor) + (database ? " db=" + std::to_string(*database) : "");
  for (const std::string& word : LoggedWords(audited_words(spec, words)).unpack()) line += ' ' + audit_quoted(word);
  const std::lock_guard lock(mutex_);
  write(commands_[event + command_full_name(spec)], kCommandLinesPerPeriod, event + line);
  return Entry{command_full_name(spec), std::move(line)};
}

// A reader subscribes to every shard, and renews that all the time. A lease of 0 ends it.
void AuditLog::subscription(const Actor& actor, std::string_view name, bool has_lease) {
  constexpr size_t kMaxReaders = 256;
  constexpr size_t kMaxNameBytes = 300;
  const std::string reader = actor_text(actor) + " reader=" + audit_quoted(std::string(name.substr(0, kMaxNameBytes)));
  const std::lock_guard lock(mutex_);
  if (feed_readers_.size() >= kMaxReaders) feed_readers_.clear();
  if (std::exchange(feed_readers_[reader], has_lease) != has_lease)
    write(commands_["feed"], kCommandLinesPerPeriod, (has_lease ? "feed-start" : "feed-stop") + reader);
}

void AuditLog::failed_login(const Actor& actor) {
  constexpr uint64_t kLinesPerPeriod = 10;
  constexpr size_t kMaxHosts = 32;  // further ones share a limit
  const std::string host = actor.address.substr(0, actor.address.rfind(':'));
  const std::lock_guard lock(mutex_);
  const bool has_room = logins_.size() < kMaxHosts || logins_.contains(host);
  write(logins_[has_room ? host : ""], kLinesPerPeriod, "failed-login" + actor_text(actor));
}

void AuditLog::write(Usage& usage, uint64_t limit, std::string line) {
  if (usage.written < limit) {
    ++usage.written;
    return log_audit(line);
  }
  ++usage.omitted;
  usage.last_omitted = std::move(line);
}

void AuditLog::tick(int64_t now_ms) {
  constexpr int64_t kPeriodMs = 10'000;
  const std::lock_guard lock(mutex_);
  if (now_ms - period_start_ms_ < kPeriodMs) return;
  period_start_ms_ = now_ms;
  for (Usages* const usages : {&commands_, &logins_}) {
    for (const auto& [name, usage] : *usages) {
      if (usage.omitted > 0)
        log_audit("omitted " + std::to_string(usage.omitted) + " lines, the last: " + usage.last_omitted);
    }
    usages->clear();
  }
}

}  // namespace capstan
