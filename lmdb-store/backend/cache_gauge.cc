#include "lmdb-store/backend/cache_gauge.h"

#include <sys/resource.h>

namespace capstan::lmdb_store {

uint64_t thread_disk_waits() {
  rusage usage{};
  ::getrusage(RUSAGE_THREAD, &usage);
  return static_cast<uint64_t>(usage.ru_majflt);
}

}  // namespace capstan::lmdb_store
