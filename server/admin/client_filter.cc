#include "server/admin/client_filter.h"

#include <algorithm>
#include <optional>

#include "base/text.h"
#include "resp/number.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/connection.h"

namespace capstan {

struct ClientFilter::Kind {
  enum class Argument : uint8_t { kText, kIds, kType, kUser, kSeconds, kDatabase, kFlags, kCapabilities };

  std::string_view name;
  Argument argument;
  bool (*matches)(const Session& session, const Condition& condition);
};

namespace {

using FilterCondition = ClientFilter::Condition;
using FilterArgument = ClientFilter::Kind::Argument;

constexpr std::string_view kNegation = "not-";
// Valkey's letters. Those of replicas, debugging and the like match no connection here.
constexpr std::string_view kFlagLetters = "OSMPxbtRBdcuAUreTIiEN";

Error filter_error(std::string_view message) { return {ErrorCode::kInvalid, "ERR " + std::string(message)}; }

bool has_all_letters(std::string_view present, std::string_view wanted) {
  return wanted.find_first_not_of(present) == std::string_view::npos;
}

int64_t seconds_since(const Session& session, int64_t time_ms) {
  return (session.host.turn().monotonic_now_ms() - time_ms) / 1000;
}

// Without the port, and without the brackets of IPv6.
std::string_view peer_host(const Session& session) {
  std::string_view host = session.peer_address;
  host = host.substr(0, host.rfind(':'));
  return host.starts_with('[') ? host.substr(1, host.size() - 2) : host;
}

template <std::string Session::*field>
bool has_text(const Session& session, const FilterCondition& condition) {
  return !condition.text.empty() && session.*field == condition.text;
}

constexpr ClientFilter::Kind kFilterKinds[] = {
    {"addr", FilterArgument::kText, has_text<&Session::peer_address>},
    {"laddr", FilterArgument::kText, has_text<&Session::local_address>},
    {"name", FilterArgument::kText, has_text<&Session::name>},
    {"lib-name", FilterArgument::kText, has_text<&Session::library_name>},
    {"lib-ver", FilterArgument::kText, has_text<&Session::library_version>},
    {"ip", FilterArgument::kText, [](const Session& s, const FilterCondition& c) { return peer_host(s) == c.text; }},
    {"node", FilterArgument::kText,
     [](const Session& s, const FilterCondition& c) {
       return s.host.settings().cluster && s.host.settings().cluster->me == c.text;
     }},
    {"id", FilterArgument::kIds,
     [](const Session& s, const FilterCondition& c) {
       return std::ranges::binary_search(c.numbers, static_cast<int64_t>(s.public_id));
     }},
    {"type", FilterArgument::kType,
     [](const Session& s, const FilterCondition& c) {
       return same_word(c.text, s.has(kSubscribed) ? "pubsub" : "normal");
     }},
    {"user", FilterArgument::kUser,
     [](const Session& s, const FilterCondition& c) { return AccessControl::user_name(s) == c.text; }},
    {"maxage", FilterArgument::kSeconds,
     [](const Session& s, const FilterCondition& c) { return seconds_since(s, s.created_ms) >= c.numbers[0]; }},
    {"idle", FilterArgument::kSeconds,
     [](const Session& s, const FilterCondition& c) {
       return seconds_since(s, s.last_interaction_ms) >= c.numbers[0];
     }},
    {"db", FilterArgument::kDatabase,
     [](const Session& s, const FilterCondition& c) { return s.database == c.numbers[0]; }},
    {"flags", FilterArgument::kFlags,
     [](const Session& s, const FilterCondition& c) { return has_all_letters(s.connection.flag_letters(), c.text); }},
    {"capa", FilterArgument::kCapabilities,
     [](const Session& s, const FilterCondition& c) { return c.text.empty() || s.follows_redirects; }},
};

// Returns nullopt if the word names no filter.
std::optional<FilterCondition> find_filter(std::string_view word) {
  const bool negated = same_word(word.substr(0, kNegation.size()), kNegation);
  if (negated) word.remove_prefix(kNegation.size());
  for (const ClientFilter::Kind& kind : kFilterKinds) {
    if (same_word(word, kind.name) && !(negated && kind.argument == FilterArgument::kSeconds))
      return FilterCondition{&kind, negated};
  }
  return std::nullopt;
}

// No connection here is a master's or a replica's.
bool is_client_type(std::string_view word) {
  const auto types = {"normal", "pubsub", "master", "primary", "replica", "slave"};
  return std::ranges::any_of(types, [word](std::string_view type) { return same_word(word, type); });
}

Result<> check_letters(const FilterCondition& condition, std::string_view known, std::string_view negated_name) {
  if (has_all_letters(known, condition.text)) return {};
  return filter_error("Unknown " + std::string(condition.kind->name) + " found in the " +
                      std::string(condition.negated ? negated_name : "provided") + " filter: " + condition.text);
}

Result<> read_filter_number(FilterCondition& condition) {
  const bool is_database = condition.kind->argument == FilterArgument::kDatabase;
  const std::string name(!is_database ? condition.kind->name : condition.negated ? "NOT-DB" : "DB");
  const std::optional<int64_t> number = resp::parse_integer(condition.text);
  if (!number) return filter_error(name + " is not an integer or out of range");
  if (!is_database && *number <= 0) return filter_error(name + " should be greater than 0");
  if (is_database && (*number < 0 || *number >= kUserDatabases))
    return filter_error(name + " number should be between 0 and " + std::to_string(kUserDatabases - 1));
  condition.numbers = {*number};
  return {};
}

// For a filter with one argument, which is in condition.text.
Result<> read_filter_argument(FilterCondition& condition, ClientHost& host) {
  const FilterArgument argument = condition.kind->argument;
  if (argument == FilterArgument::kType && !is_client_type(condition.text))
    return filter_error("Unknown client type '" + condition.text + "'");
  if (argument == FilterArgument::kUser && !host.access().users().contains(condition.text))
    return filter_error("No such user '" + condition.text + "'");
  if (argument == FilterArgument::kFlags) return check_letters(condition, kFlagLetters, "NOT-FLAGS");
  if (argument == FilterArgument::kCapabilities) return check_letters(condition, "r", "NOT-CAPA");
  const bool is_number = argument == FilterArgument::kSeconds || argument == FilterArgument::kDatabase;
  return is_number ? read_filter_number(condition) : Result<>();
}

// Takes the ids off the front of `words`. For ID, the errors are those of Redis, where LIST takes any integer.
Result<> read_filter_ids(std::span<const std::string_view>& words, FilterCondition& condition, bool lists) {
  constexpr std::string_view kNotPositive = "client-id should be greater than 0";
  const bool takes_any = lists && !condition.negated;
  for (; !words.empty(); words = words.subspan(1)) {
    const std::optional<int64_t> id = resp::parse_integer(words[0]);
    if (!id) break;
    if (*id < 1 && !takes_any) return filter_error(kNotPositive);
    condition.numbers.push_back(*id);
  }
  const bool goes_on = words.empty() || find_filter(words[0]) || same_word(words[0], "skipme");
  if (takes_any && (condition.numbers.empty() || !goes_on)) return filter_error("Invalid client ID");
  if (condition.numbers.empty()) return filter_error(condition.negated ? "syntax error" : kNotPositive);
  return {};
}

}  // namespace

Result<ClientFilter> ClientFilter::parse(std::span<const std::string_view> words, ClientHost& host, uint64_t caller,
                                         Purpose purpose) {
  ClientFilter filter;
  if (purpose == Purpose::kKill) filter.skipped_id_ = caller;
  while (!words.empty()) {
    if (words.size() == 1) return filter_error("syntax error");
    if (same_word(words[0], "skipme") && (same_word(words[1], "yes") || same_word(words[1], "no"))) {
      filter.skipped_id_ = same_word(words[1], "yes") ? caller : 0;
      words = words.subspan(2);
      continue;
    }
    std::optional<Condition> condition = find_filter(words[0]);
    if (!condition) return filter_error("syntax error");
    const bool takes_ids = condition->kind->argument == Kind::Argument::kIds;
    condition->text = words[1];
    words = words.subspan(takes_ids ? 1 : 2);
    const Result<> read = takes_ids ? read_filter_ids(words, *condition, purpose == Purpose::kList)
                                    : read_filter_argument(*condition, host);
    if (!read) return read.error();
    if (takes_ids && !condition->negated) filter.listed_ids_ = condition->numbers;
    std::ranges::sort(condition->numbers);
    std::erase_if(filter.conditions_, [&](const Condition& earlier) {
      return earlier.kind == condition->kind && earlier.negated == condition->negated;
    });
    filter.conditions_.push_back(std::move(*condition));
  }
  return filter;
}

bool ClientFilter::matches(const Session& session) const {
  return session.public_id != skipped_id_ && std::ranges::all_of(conditions_, [&session](const Condition& condition) {
           return condition.kind->matches(session, condition) != condition.negated;
         });
}

}  // namespace capstan
