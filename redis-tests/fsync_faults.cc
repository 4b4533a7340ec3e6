// Preloaded into a server under test; what the disk does depends on files that a test makes and removes:
//   FSYNC_FAILS_WHEN   once that file exists, fsync and fdatasync fail with EIO: the disk reports that it could not
//   keep
//                      what was written
//   FSYNC_WAITS_WHILE  as long as it exists, they wait for files named data.mdb: a disk that does not keep up with
//   flushes
//   FSYNC_IS_SLOW_WHILE  as long as it exists, each takes the milliseconds that it contains, or three seconds
//   FSYNC_FINDS_NO_SPACE_WHEN  the file system claims to be btrfs; once that file exists, they fail with ENOSPC
//   FLUSH_FINDS_NO_SPACE_WHILE  as long as it exists, they fail with ENOSPC for files named data.mdb
//   WRITE_BACK_FAILS_WHEN  once that file exists, sync_file_range fails with EIO; as in Linux, no later sync reports it

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <string_view>

namespace {

bool exists(const char* variable) {
  const char* const path = std::getenv(variable);
  return path && access(path, F_OK) == 0;
}

bool is_lmdb(int descriptor) {
  char link[32], path[PATH_MAX];
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  const ssize_t size = readlink(link, path, sizeof path);
  return size > 0 && std::string_view(path, static_cast<size_t>(size)).ends_with("/data.mdb");
}

void wait_while_told_to() {
  while (exists("FSYNC_WAITS_WHILE")) usleep(1000);
}

long slow_sync_ms() {
  const char* const path = std::getenv("FSYNC_IS_SLOW_WHILE");
  const int file = path != nullptr ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0) return 0;
  char digits[16] = {};
  const ssize_t size = read(file, digits, sizeof digits - 1);
  close(file);
  return size > 0 ? std::strtol(digits, nullptr, 10) : 3000;
}

void wait_while_slow() {
  const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(slow_sync_ms());
  while (std::chrono::steady_clock::now() < end && exists("FSYNC_IS_SLOW_WHILE")) usleep(10'000);
}

int sync(long system_call, int descriptor) {
  if (is_lmdb(descriptor)) wait_while_told_to();
  wait_while_slow();
  if (exists("FSYNC_FAILS_WHEN")) {
    errno = EIO;
    return -1;
  }
  if (exists("FSYNC_FINDS_NO_SPACE_WHEN") || (exists("FLUSH_FINDS_NO_SPACE_WHILE") && is_lmdb(descriptor))) {
    errno = ENOSPC;
    return -1;
  }
  return static_cast<int>(syscall(system_call, descriptor));
}

}  // namespace

extern "C" int statfs(const char* path, struct statfs* status) noexcept {
  const auto result = static_cast<int>(syscall(SYS_statfs, path, status));
  if (std::getenv("FSYNC_FINDS_NO_SPACE_WHEN") != nullptr) status->f_type = BTRFS_SUPER_MAGIC;
  return result;
}
extern "C" int fsync(int descriptor) { return sync(SYS_fsync, descriptor); }
extern "C" int fdatasync(int descriptor) { return sync(SYS_fdatasync, descriptor); }
extern "C" int sync_file_range(int descriptor, off64_t offset, off64_t size, unsigned flags) {
  if (!exists("WRITE_BACK_FAILS_WHEN"))
    return static_cast<int>(syscall(SYS_sync_file_range, descriptor, offset, size, flags));
  errno = EIO;
  return -1;
}
