// The `sentinel ...` lines of a configuration, in the syntax of sentinel.conf. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan {

inline constexpr std::string_view kSentinelAdvice =
    "Capstan does not monitor Redis: its nodes replace both Redis and its sentinels. Add `sentinel-port` and a "
    "`sentinel monitor` line with a node's address to each node (docs/reference/sentinel.md), and copy the data with "
    "`capstan-admin import` (docs/guide/migration.md)";

struct SentinelOptions {
  // An option that is another name for one of Capstan's directives.
  struct Alias {
    std::string_view option;
    std::string_view directive;
    std::string value;
  };

  // Adds one line, without the word "sentinel". Errors never quote a password.
  Result<> add(std::span<const std::string_view> words);

  std::string master_name;   // empty: the cluster's name
  std::string initial_host;  // the master's address until a leader is known; empty: this node
  uint16_t initial_port = 0;
  uint32_t quorum = 0;  // 0: a majority of the replicas
  int64_t failover_timeout_ms = 180'000;
  uint16_t announce_port = 0;
  std::optional<std::string> password;  // of the sentinel port; nullopt: requirepass
  std::vector<Alias> aliases;
  std::vector<std::string_view> ignored;  // options that have no effect here, each once
};

}  // namespace capstan
