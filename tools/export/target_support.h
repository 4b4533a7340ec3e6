// The features of an export's target, and the source's content that it cannot take.
#pragma once

#include "tools/connection/server_connection.h"
#include "tools/import/rdb_survey.h"

namespace capstan::tools {

struct TargetFeatures {
  // Throws if the server or its user cannot serve as a target.
  static TargetFeatures probe(ServerConnection& server);

  unsigned databases = 1;
  uint64_t string_bytes = uint64_t{512} << 20;
  // Whether the server has the commands, and the user may run them.
  bool flushes = false;
  bool flushes_all = false;
  bool swaps = false;
  bool functions = false;
  bool json = false;
  bool field_ttls = false;
  bool released_entries = false;
  bool idempotency = false;

  bool packs_sets = false;
  bool has_libraries = false;
  bool is_capstan = false;
  std::string replace_problem;  // why --replace cannot delete the data; empty if it can
  // In lower case, with subcommands as in INFO commandstats. It is empty for Capstan, whose nodes count only their own.
  std::vector<std::string> write_commands;
};

// Counts each key once per kind, as long as it remembers the key.
class UnsupportedContent {
 public:
  void add(std::string_view kind, std::string_view key);
  const Findings& findings() const { return findings_; }

 private:
  Findings findings_;
  std::set<uint64_t> seen_;
};

}  // namespace capstan::tools
