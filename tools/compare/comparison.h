// Compares all keys and function libraries of two servers. A scan of this server compares the values, and a scan of the
// other finds its additional keys. One server may follow the other with some lag, so a difference counts only if every
// recheck finds it too.
#pragma once

#include "tools/compare/server_pair.h"

namespace capstan::tools::compare {

struct Options {
  int64_t recheck_s = 5;
  size_t max_differences = 1000;
  bool subset = false;               // only the other server's keys and libraries count
  std::vector<std::string> ignored;  // patterns of keys
};

using KeyName = std::pair<int64_t, std::string>;  // with its database

struct Finding {
  Difference difference;
  int64_t since_ms = 0;               // the first recheck
  std::array<bool, 2> has_changed{};  // between rechecks, by side
};

struct Outcome {
  uint64_t keys = 0;
  uint64_t ignored_keys = 0;
  uint64_t postponed_ttls = 0;  // keys that have any
  bool is_complete = true;      // false: it has stopped at max_differences
  std::map<KeyName, Finding> findings;
  std::vector<Difference> libraries;
};

using Progress = std::function<void(double fraction, const char* phase)>;

Outcome compare_servers(ServerPair& servers, const Options& options, const Progress& progress);

}  // namespace capstan::tools::compare
