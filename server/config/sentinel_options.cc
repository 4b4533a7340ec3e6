#include "server/config/sentinel_options.h"

#include <algorithm>

#include "base/text.h"
#include "resp/number.h"

namespace capstan {
namespace {

struct SentinelOption {
  std::string_view name;
  bool names_master;
  size_t values;  // after the master's name
  std::string_view directive = {};
};

constexpr SentinelOption kSentinelOptions[] = {
    {"announce-hostnames", false, 1},
    {"announce-ip", false, 1, "cluster-announce-ip"},
    {"announce-port", false, 1},
    {"auth-pass", true, 1, "requirepass"},
    {"auth-user", true, 1},
    {"client-reconfig-script", true, 1},
    {"config-epoch", true, 1},
    {"current-epoch", false, 1},
    {"deny-scripts-reconfig", false, 1},
    {"down-after-milliseconds", true, 1, "stall-timeout"},
    {"failover-timeout", true, 1},
    {"known-replica", true, 2},
    {"known-sentinel", true, 2},
    {"known-sentinel", true, 3},
    {"known-slave", true, 2},
    {"leader-epoch", true, 1},
    {"master-reboot-down-after-period", true, 1},
    {"monitor", true, 3},
    {"myid", false, 1},
    {"notification-script", true, 1},
    {"parallel-syncs", true, 1},
    {"rename-command", true, 2},
    {"resolve-hostnames", false, 1},
    {"sentinel-pass", false, 1},
    {"sentinel-user", false, 1},
};

Result<const SentinelOption*> find_sentinel_option(std::span<const std::string_view> words) {
  bool known = false;
  for (const SentinelOption& option : kSentinelOptions) {
    if (words.empty() || !same_word(words[0], option.name)) continue;
    if (words.size() == (option.names_master ? 2 : 1) + option.values) return &option;
    known = true;
  }
  return Error{ErrorCode::kInvalid, known ? "wrong number of arguments" : "unknown option"};
}

template <typename T>
Result<> read_sentinel_number(std::string_view what, std::string_view word, int64_t low, int64_t high, T& into) {
  const std::optional<int64_t> number = resp::parse_integer(word);
  if (!number || *number < low || *number > high) {
    return Error{ErrorCode::kInvalid,
                 std::string(what) + " must be between " + std::to_string(low) + " and " + std::to_string(high)};
  }
  into = static_cast<T>(*number);
  return {};
}

// Names and hosts appear unquoted in events and in INFO.
Result<> check_sentinel_word(std::string_view word) {
  const auto allowed = [](char c) { return c > ' ' && c <= '~' && c != ',' && c != '='; };
  if (!word.empty() && std::all_of(word.begin(), word.end(), allowed)) return {};
  return Error{ErrorCode::kInvalid, "a name or host must be printable ASCII without spaces, commas or equals signs"};
}

Result<> read_monitor(std::span<const std::string_view> values, SentinelOptions& options) {
  if (Result<> host = check_sentinel_word(values[0]); !host) return host;
  options.initial_host = values[0];
  if (Result<> port = read_sentinel_number("the port", values[1], 1, UINT16_MAX, options.initial_port); !port)
    return port;
  return read_sentinel_number("the quorum", values[2], 1, INT32_MAX, options.quorum);
}

}  // namespace

Result<> SentinelOptions::add(std::span<const std::string_view> words) {
  const Result<const SentinelOption*> found = find_sentinel_option(words);
  if (!found) return found.error();
  const SentinelOption& option = **found;
  if (option.names_master) {
    if (Result<> name = check_sentinel_word(words[1]); !name) return name;
    if (!master_name.empty() && master_name != words[1])
      return Error{ErrorCode::kInvalid, "a cluster has one master name, and an earlier line says " + master_name};
    master_name = words[1];
  }
  const auto values = words.last(option.values);
  if (option.name == "monitor") return read_monitor(values, *this);
  if (option.name == "announce-port") return read_sentinel_number("the port", values[0], 0, UINT16_MAX, announce_port);
  if (option.name == "failover-timeout")
    return read_sentinel_number("the timeout", values[0], 1, INT32_MAX, failover_timeout_ms);
  if (option.name == "sentinel-pass") {
    password = values[0];
  } else if (!option.directive.empty()) {
    aliases.push_back({option.name, option.directive, std::string(values[0])});
  } else if (!std::ranges::contains(ignored, option.name)) {
    ignored.push_back(option.name);
  }
  return {};
}

}  // namespace capstan
