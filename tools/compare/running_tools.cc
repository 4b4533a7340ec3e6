#include "tools/compare/running_tools.h"

#include <algorithm>
#include <thread>

#include "base/clock.h"
#include "tools/connection/export_keys.h"
#include "tools/import/import_target.h"

namespace capstan::tools::compare {

bool RunningTools::has_import(Side side, int64_t held_time_ms) {
  std::optional<std::vector<ExpiryHold>>& holds = imports_[side];
  if (!holds) holds = find_imports(side);
  return std::ranges::any_of(*holds, [&](const ExpiryHold& hold) { return hold.has_in_range(held_time_ms); });
}

bool RunningTools::has_export() {
  if (!has_export_) has_export_ = find_export();
  return *has_export_;
}

// An import's lease outlasts a kill, but its replication link does not. That link is the only evidence for a user who
// may not list the imports.
std::vector<ExpiryHold> RunningTools::find_imports(Side side) const {
  const ConnectionOptions& other = servers_[side == kHere ? kThere : kHere];
  const bool has_link =
      ServerConnection(other).call({"INFO", "replication"}).get<std::string>().find(kToolReplica) != std::string::npos;
  std::vector<UnfinishedImport> imports;
  try {
    ServerConnection server(servers_[side]);
    imports = unfinished_imports(server, "STRONG");
  } catch (const ReplyError& error) {
    if (!error.is_denial() && !error.is(ErrorKind::kUnsupported)) throw;
    imports.push_back({.source = other.address(), .running = true});
  }
  std::vector<ExpiryHold> holds;
  for (const UnfinishedImport& each : imports) {
    if (!each.running || (each.source == other.address() && !has_link)) continue;
    holds.emplace_back(each.source);
    if (!each.online) holds.emplace_back();  // it may not be a merge
  }
  return holds;
}

// An export replaces the token at least once a second.
bool RunningTools::find_export() const {
  ServerConnection target(servers_[kThere]);
  const auto read_token = [&] { return target.call({"HGET", std::string(kExportStateKey), "token"}); };
  const Json first = read_token();
  const int64_t deadline_ms = monotonic_ms() + int64_t{servers_[kThere].timeout_s} * 1000 + 1000;
  for (; monotonic_ms() < deadline_ms; std::this_thread::sleep_for(std::chrono::milliseconds(20))) {
    if (read_token() != first) return true;
  }
  return false;
}

}  // namespace capstan::tools::compare
