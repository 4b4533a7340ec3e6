#include "server/config/descriptor_limit.h"

#include <sys/resource.h>

#include <algorithm>

#include "server/config/config.h"
#include "server/process/log.h"

namespace capstan {
namespace {

// Listeners, log, timers, and room for what libraries open for a moment.
constexpr uint64_t kForTheNode = 64;
// Event loop, wake-up, segments that are prepared, written, synced and removed.
constexpr uint64_t kPerWorker = 16;
// LMDB's data and lock files.
constexpr uint64_t kPerShard = 4;

// Splits add shards at run time. They get their descriptors on top, as far as the hard limit allows.
void leave_room_for_splits(rlim_t wanted, rlimit limit) {
  constexpr uint64_t kFurtherShards = 1024;
  limit.rlim_cur = std::max(limit.rlim_cur, std::min(wanted + kPerShard * kFurtherShards, limit.rlim_max));
  setrlimit(RLIMIT_NOFILE, &limit);
}

}  // namespace

uint32_t clients_possible(const Settings& settings, size_t open_shards) {
  const uint64_t links = settings.cluster ? settings.cluster->all.size() : 0;
  const uint64_t per_worker = kPerWorker + kReservedClients + (settings.io_threads > 1 ? kClientsInTransit : 0);
  const uint64_t reserved = kForTheNode + links + per_worker * settings.io_threads + kPerShard * open_shards;
  const rlim_t wanted = reserved + settings.max_clients;
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return settings.max_clients;
  if (limit.rlim_cur < wanted) {
    rlimit raised{wanted, std::max(limit.rlim_max, wanted)};
    // Raising the hard limit takes a privilege; without it, as far as that goes.
    if (setrlimit(RLIMIT_NOFILE, &raised) != 0) {
      raised = {std::min(wanted, limit.rlim_max), limit.rlim_max};
      if (setrlimit(RLIMIT_NOFILE, &raised) != 0) raised = limit;
    }
    limit = raised;
  }
  leave_room_for_splits(wanted, limit);
  if (limit.rlim_cur >= wanted) return settings.max_clients;
  return limit.rlim_cur > reserved ? static_cast<uint32_t>(limit.rlim_cur - reserved) : 1;
}

SettingsSnapshot limit_clients(const Settings& settings, size_t open_shards) {
  const uint32_t possible = clients_possible(settings, open_shards);
  if (possible >= settings.max_clients) return nullptr;
  const std::string number = std::to_string(possible);
  log_warning("maxclients " + std::to_string(settings.max_clients) +
              " takes more descriptors than the system allows; " + number + " are possible (ulimit -n)");
  const std::string_view pair[] = {"maxclients", number};
  return std::make_shared<const Settings>(change_settings(settings, pair).value());
}

}  // namespace capstan
