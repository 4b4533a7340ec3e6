// Finds out whether an import or export still runs, and so will restore the TTLs that it has postponed. It asks each
// question once, when the first such TTL turns up, and on connections of its own.
#pragma once

#include <array>

#include "tools/compare/difference.h"
#include "tools/connection/server_connection.h"
#include "tools/import/expiry_hold.h"

namespace capstan::tools::compare {

class RunningTools {
 public:
  RunningTools(const ConnectionOptions& here, const ConnectionOptions& there) : servers_{here, there} {}

  // Whether the time was postponed by an import that still runs into this server.
  bool has_import(Side side, int64_t held_time_ms);
  // Whether an export runs into the server kThere. A negative answer takes --timeout.
  bool has_export();

 private:
  std::vector<ExpiryHold> find_imports(Side side) const;
  bool find_export() const;

  const std::array<ConnectionOptions, 2> servers_;
  std::array<std::optional<std::vector<ExpiryHold>>, 2> imports_;
  std::optional<bool> has_export_;
};

}  // namespace capstan::tools::compare
