// The table as a whole: looking up, reading values, making settings of them.
#include <algorithm>
#include <filesystem>

#include "base/text.h"
#include "resp/number.h"
#include "server/config/client_memory_limits.h"
#include "server/config/directives.h"
#include "server/config/invalid_setting.h"
#include "server/config/memory_plan.h"
#include "server/config/tls_directives.h"
#include "server/config/value_text.h"
#include "server/process/machine_memory.h"

namespace capstan {
namespace {

using Words = std::span<const std::string_view>;

constexpr std::string_view kAuto = "auto";
constexpr uint64_t kMebibyte = 1 << 20;
constexpr uint64_t kLeastJournal = 16 * kMebibyte;
constexpr unsigned kMaxDefaultIoThreads = 8;

const std::vector<Directive>& table() {
  static const std::vector<Directive> sorted = [] {
    std::vector<Directive> all;
    for (const auto rows : {own_directives(), tls_directives(), ignored_directives(), refusing_directives()})
      all.insert(all.end(), rows.begin(), rows.end());
    std::sort(all.begin(), all.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
    return all;
  }();
  return sorted;
}

Error out_of_range(const Directive& directive) {
  return wrong("argument must be between " + std::to_string(directive.low) + " and " + std::to_string(directive.high) +
               " inclusive");
}

Result<std::string> parse_number(const Directive& directive, std::string_view word) {
  const std::optional<int64_t> number = resp::parse_integer(word);
  if (!number) return wrong("argument couldn't be parsed into an integer");
  const bool too_high = *number >= 0 && static_cast<uint64_t>(*number) > directive.high;
  if (*number < directive.low || too_high) return out_of_range(directive);
  return std::string(word);
}

Result<std::string> parse_octal(const Directive& directive, std::string_view word) {
  uint64_t number = 0;
  for (const char c : word) {
    if (c < '0' || c > '7' || number > directive.high) return wrong("argument couldn't be parsed as an octal number");
    number = number * 8 + static_cast<uint64_t>(c - '0');
  }
  if (word.empty()) return wrong("argument couldn't be parsed as an octal number");
  if (number > directive.high) return wrong("argument must be between 0 and 777 inclusive");
  return std::string(word);
}

Result<std::string> parse_bytes(const Directive& directive, std::string_view word) {
  const std::optional<uint64_t> bytes = parse_memory(word);
  if (!bytes) return wrong("argument must be a memory value");
  if (*bytes < static_cast<uint64_t>(directive.low) || *bytes > directive.high) return out_of_range(directive);
  return std::to_string(*bytes);
}

Result<std::string> parse_choice(const Directive& directive, std::string_view word) {
  std::string listed;
  const std::vector<std::string> choices = split_words(directive.choices).value();
  for (const std::string& choice : choices) {
    if (same_word(choice, word)) return choice;
    listed.append(listed.empty() ? "" : ", ").append(choice);
  }
  return wrong("argument(s) must be one of the following: " + listed);
}

Result<std::string> parse_word(const Directive& directive, std::string_view word) {
  switch (directive.kind) {
    case ValueKind::kYesNo:
      if (same_word(word, "yes") || same_word(word, "no")) return lower(word);
      return wrong("argument must be 'yes' or 'no'");
    case ValueKind::kAutoInteger:
      if (same_word(word, kAuto)) return std::string(kAuto);
      return parse_number(directive, word);
    case ValueKind::kInteger:
      return parse_number(directive, word);
    case ValueKind::kOctal:
      return parse_octal(directive, word);
    case ValueKind::kAutoMemory:
      if (same_word(word, kAuto)) return std::string(kAuto);
      return parse_bytes(directive, word);
    case ValueKind::kMemory:
      return parse_bytes(directive, word);
    case ValueKind::kChoice:
      return parse_choice(directive, word);
    case ValueKind::kText:
      return std::string(word);
    case ValueKind::kOwn:
      break;
  }
  CHECK(false, directive.name);
}

bool is_harmless(const Directive& directive, const std::string& value) {
  if (value == directive.initial) return true;
  const std::vector<std::string> harmless = split_words(directive.harmless).value();
  const std::optional<std::vector<std::string>> words = split_words(lower(value));
  return words && std::ranges::all_of(*words, [&](const auto& word) { return std::ranges::contains(harmless, word); });
}

Result<std::string> parse_words(const Directive& directive, Words words, const std::string& old, bool adding) {
  if (directive.kind == ValueKind::kOwn) {
    const bool replaces = directive.has(kRepeated) && !adding;
    return directive.parse(words, replaces ? std::string() : old);
  }
  if (words.size() != 1) return wrong("wrong number of arguments");
  return parse_word(directive, words[0]);
}

// More workers than half of the cores compete with clients on the same machine for the rest.
std::string default_io_threads() {
  static const unsigned cores = available_cores();
  return std::to_string(std::clamp(cores / 2, 1u, kMaxDefaultIoThreads));
}

std::string initial_value(const Directive& directive) {
  return directive.name == "io-threads" ? default_io_threads() : std::string(directive.initial);
}

// Where the value said "auto", the number is 0 so far.
Result<> choose_memory(Settings& settings, uint64_t machine_memory_bytes) {
  settings.machine_memory = machine_memory_bytes;
  settings.request_limit = RequestLimit::of_node(machine_memory_bytes, !settings.cluster_lines.empty());
  settings.client_memory = client_memory_limits(settings);
  constexpr uint64_t kMemoryPerIndexedKey = 96;  // about a third of it is for the index
  if (machine_memory_bytes != 0) settings.eviction.max_keys = machine_memory_bytes / kMemoryPerIndexedKey;
  if (settings.cache_memory == 0) settings.cache_memory = plan_memory(settings).rows;
  if (settings.dirty_memory == 0) {
    settings.dirty_memory = std::min(std::max(machine_memory_bytes / 8, 256 * kMebibyte), settings.cache_memory / 2);
  }
  if (settings.dirty_memory > settings.cache_memory) return wrong("dirty-memory must not exceed cache-memory");
  if (const uint64_t limit = settings.eviction.max_bytes;
      limit != 0 && limit < settings.cache_memory && !settings.eviction.is_confined()) {
    settings.cache_memory = std::max(limit, kMebibyte);
    settings.dirty_memory = std::min(settings.dirty_memory, settings.cache_memory / 2);
  }
  return {};
}

Result<> choose_cluster(Settings& settings) {
  if (settings.cluster_lines.empty()) return {};
  Result<cluster::Nodes> nodes = cluster::parse_nodes(settings.cluster_lines);
  if (!nodes) return nodes.error();
  // A leader that hears nobody has to notice before others replace it, and its followers before it does.
  if (settings.heartbeat_ms * 3 > settings.election_timeout_ms) {
    return wrong("election-timeout must be at least three times heartbeat");
  }
  if (settings.lease_ms > settings.election_timeout_ms) {
    return wrong("lease-duration must not exceed election-timeout");
  }
  if (settings.journal_damage == lmdb_store::JournalDamage::kTruncate) {
    return wrong(
        "journal-damage truncate is not for a node of a cluster: without its data it gets those of the others");
  }
  // A start reads what was not flushed into memory, for the other replicas.
  if (settings.machine_memory != 0) {
    const uint64_t share = std::max(settings.machine_memory / 8 / settings.io_threads, kLeastJournal);
    settings.journal_limit = std::min(settings.journal_limit, share);
  }
  settings.cluster = std::move(*nodes);
  return {};
}

Result<> check_client_ports(const Settings& settings) {
  const std::pair<std::string, uint16_t> ports[] = {{"tls-port", settings.tls_port},
                                                    {"tls-redirect-port", settings.tls_redirect_port},
                                                    {"tls-sentinel-port", settings.tls_sentinel_port},
                                                    {"tls-http-port", settings.tls_http_port},
                                                    {"port", settings.port},
                                                    {"redirect-port", settings.redirect_port},
                                                    {"sentinel-port", settings.sentinel_port},
                                                    {"http-port", settings.http_port}};
  for (const auto& [name, port] : ports) {
    for (const auto& [other_name, other_port] : ports) {
      if (port != 0 && port == other_port && name != other_name)
        return Error{ErrorCode::kInvalid, name + " and " + other_name + " must differ; 0 turns a port off"};
    }
  }
  return {};
}

}  // namespace

std::span<const Directive> all_directives() { return table(); }

const Directive* find_directive(std::string_view name) {
  const auto found = std::find_if(table().begin(), table().end(), [name](const Directive& directive) {
    return same_word(directive.name, name) || (!directive.alias.empty() && same_word(directive.alias, name));
  });
  return found == table().end() ? nullptr : &*found;
}

size_t directive_number(const Directive& directive) { return static_cast<size_t>(&directive - table().data()); }

DirectiveValues default_values() {
  DirectiveValues values;
  for (const Directive& directive : table()) values.push_back(initial_value(directive));
  return values;
}

Result<std::string> parse_value(const Directive& directive, Words words, const std::string& old, bool adding) {
  std::vector<std::string> inner;
  std::vector<std::string_view> views;
  if (directive.has(kListed) && words.size() == 1) {
    std::optional<std::vector<std::string>> split =
        directive.has(kByPattern) ? split_pattern_rules(words[0]) : split_words(words[0]);
    if (!split) return wrong("unbalanced quotes");
    inner = std::move(*split);
    views = views_of(inner);
    words = views;
  }
  Result<std::string> value = parse_words(directive, words, old, adding);
  if (value && directive.refuses_values() && !is_harmless(directive, *value))
    return wrong("not supported. " + std::string(directive.advice));
  return value;
}

Result<Settings> make_settings(DirectiveValues values, uint64_t machine_memory_bytes) {
  Settings settings;
  for (const Directive& directive : table()) {
    if (directive.store != nullptr) directive.store(settings, values[directive_number(directive)]);
  }
  const Result<> chosen = choose_memory(settings, machine_memory_bytes);
  if (!chosen) return chosen.error();
  for (std::string* const path : {&settings.log_file, &settings.pid_file, &settings.unix_socket, &settings.acl_file}) {
    if (!path->empty()) *path = (std::filesystem::path(settings.directory) / *path).string();
  }
  if (const Result<> distinct = check_client_ports(settings); !distinct) return distinct.error();
  settings.values = std::move(values);
  if (const Result<> chosen_cluster = choose_cluster(settings); !chosen_cluster) return chosen_cluster.error();
  if (const Result<> complete = complete_tls_settings(settings); !complete) return complete.error();
  return settings;
}

std::vector<std::string> directive_lines(const Directive& directive, const std::string& value) {
  const std::string name(directive.name);
  if (!directive.has(kListed) && !directive.has(kRepeated)) return {name + " " + quote_word(value)};
  if (value.empty()) return {name + " \"\""};
  std::vector<std::string> lines = {name};
  const std::vector<std::string> words = split_words(value).value();
  if (words.size() == 1) return {name + " " + quote_word(value)};  // parse_value() splits a single word again
  for (const std::string& word : words) {
    if (word == ";" && directive.has(kRepeated)) {
      lines.push_back(name);
    } else {
      lines.back() += " " + quote_word(word);
    }
  }
  return lines;
}

}  // namespace capstan
