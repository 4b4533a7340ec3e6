// Turns an RDB file into commands of bounded size. It skips what RdbSurvey reports as unsupported.
#pragma once

#include "server/rdb/input.h"
#include "server/tools/expiry_hold.h"

namespace capstan::tools {

struct LoadOptions {
  bool overwrite = false;      // the target may have keys of the same names
  ExpiryHold* hold = nullptr;  // nullptr: keys expire as usual
};

struct LoadCounts {
  uint64_t keys = 0;
  uint64_t expired = 0;
};

LoadCounts load_rdb(rdb::Input& in, WritePipeline& target, const LoadOptions& options);

}  // namespace capstan::tools
