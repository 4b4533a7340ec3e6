// Turns an RDB file into commands of bounded size. It skips what RdbSurvey reports as unsupported.
#pragma once

#include "tools/import/expiry_hold.h"
#include "tools/import/rdb_survey.h"
#include "tools/import/source_keys.h"

namespace capstan::tools {

struct LoadOptions {
  TargetLimits limits;
  bool overwrite = false;             // the target may have keys of the same names
  ExpiryHold* hold = nullptr;         // nullptr: keys expire as usual
  std::set<uint64_t> refused_code;    // from RdbSurvey
  SourceKeys* loaded_keys = nullptr;  // if set, it collects the keys
};

struct LoadCounts {
  uint64_t keys = 0;
  uint64_t expired = 0;
};

LoadCounts load_rdb(rdb::Input& in, WritePipeline& target, const LoadOptions& options);
// Does not wait for the replies.
void load_payload(std::string_view payload, const rdb::Key& key, WritePipeline& target, const LoadOptions& options);
// One example of each command that loading may send, for the check of permissions.
std::vector<std::vector<std::string>> loader_commands(const RdbSurvey& survey);

}  // namespace capstan::tools
