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
//   DISK_FOLLOWS_RULE  that file may hold "hold 0 PATTERN", "delay MILLISECONDS PATTERN" or "fail ERRNO PATTERN". The
//                      pattern is a glob for events: "before|after write|write-back|sync|rename|unlink PATH". Only a
//                      "before" can fail. All events go to the file's name plus ".log", with their offset and size.

#include <fcntl.h>
#include <fnmatch.h>
#include <linux/magic.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <string>

namespace {

bool exists(const char* variable) {
  const char* const path = std::getenv(variable);
  return path && access(path, F_OK) == 0;
}

std::string path_of(const char* path) { return path; }

std::string path_of(int descriptor) {
  char link[32], path[PATH_MAX];
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  const ssize_t size = readlink(link, path, sizeof path);
  return {path, size > 0 ? static_cast<size_t>(size) : 0};
}

bool is_lmdb(int descriptor) { return path_of(descriptor).ends_with("/data.mdb"); }

// Holds or delays the event as the rule says. Returns the error that the rule has for it, or 0.
int wait_by_rule(const std::string& rule_path, const std::string& event, off_t offset, size_t size) {
  std::ofstream(rule_path + ".log", std::ios::app) << event << ' ' << offset << ' ' << size << '\n';
  for (;; usleep(1000)) {
    std::string action, pattern;
    int number = 0;
    std::getline(std::ifstream(rule_path) >> action >> number >> std::ws, pattern);
    if (fnmatch(pattern.c_str(), event.c_str(), 0) != 0) return 0;
    if (action == "delay") usleep(static_cast<useconds_t>(number) * 1000);
    if (action != "hold") return action == "fail" ? number : 0;
  }
}

// `file` is a path or a descriptor.
long under_rule(const char* name, auto file, auto call, off_t offset = 0, size_t size = 0) {
  const char* const rule_path = std::getenv("DISK_FOLLOWS_RULE");
  if (rule_path == nullptr) return call();
  const std::string event = std::string(name) + ' ' + path_of(file);
  if (const int error = wait_by_rule(rule_path, "before " + event, offset, size)) {
    errno = error;
    return -1;
  }
  const long result = call();
  if (result >= 0) wait_by_rule(rule_path, "after " + event, offset, size);
  return result;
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
  return static_cast<int>(under_rule("sync", descriptor, [&] { return syscall(system_call, descriptor); }));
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
  const auto call = [&] { return syscall(SYS_sync_file_range, descriptor, offset, size, flags); };
  if (!exists("WRITE_BACK_FAILS_WHEN")) return static_cast<int>(under_rule("write-back", descriptor, call));
  errno = EIO;
  return -1;
}
extern "C" ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  const auto call = [&] { return syscall(SYS_pwrite64, descriptor, bytes, size, offset); };
  return under_rule("write", descriptor, call, offset, size);
}
extern "C" ssize_t pwritev(int descriptor, const iovec* parts, int count, off_t offset) {
  size_t size = 0;
  for (int i = 0; i < count; ++i) size += parts[i].iov_len;
  const auto call = [&] { return syscall(SYS_pwritev, descriptor, parts, count, offset, 0L); };
  return under_rule("write", descriptor, call, offset, size);
}
extern "C" int rename(const char* from, const char* to) noexcept {
  return static_cast<int>(under_rule("rename", from, [&] { return renameat(AT_FDCWD, from, AT_FDCWD, to); }));
}
extern "C" int unlink(const char* path) noexcept {
  return static_cast<int>(under_rule("unlink", path, [&] { return unlinkat(AT_FDCWD, path, 0); }));
}
