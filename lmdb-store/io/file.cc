#include "lmdb-store/io/file.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <utility>
#include <vector>

#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/io/sync_timer.h"

namespace capstan::lmdb_store {
namespace {

Error failure(const char* what, const std::string& path) { return system_error(errno, std::string(what) + ' ' + path); }

// ARM kernels may have pages of 16 or 64 KiB.
constexpr uint64_t kMaxPageBytes = 65536;
uint64_t system_page_bytes() { return std::min(static_cast<uint64_t>(::getpagesize()), kMaxPageBytes); }

// linux/magic.h does not have them.
constexpr long kXfs = 0x58465342, kZfs = 0x2fc12fc1, kBcachefs = 0xca451a4e;

// A mapping pays off only where pages are normally overwritten in place.
bool overwrites_in_place(int descriptor) {
  struct statfs status {};
  if (::fstatfs(descriptor, &status) != 0) return false;
  return status.f_type == EXT4_SUPER_MAGIC || status.f_type == kXfs || status.f_type == TMPFS_MAGIC;
}

// A part of a file in memory that moves along with the writes, so that little of the file counts as the process'
// memory.
class Window {
 public:
  ~Window() { unmap(); }

  // Where the file's bytes from `offset` on lie; nullptr if they cannot be mapped.
  char* at(int descriptor, uint64_t offset, size_t size) {
    if (offset < begin_ || offset + size > begin_ + size_) move(descriptor, offset, size);
    return bytes_ == nullptr ? nullptr : bytes_ + (offset - begin_);
  }

 private:
  static constexpr uint64_t kBytes = uint64_t{1} << 20;

  void move(int descriptor, uint64_t offset, size_t size) {
    unmap();
    struct stat status {};
    if (!usable_ || offset < uncached_end_ || ::fstat(descriptor, &status) != 0) return;
    const uint64_t begin = offset & ~(system_page_bytes() - 1), file = static_cast<uint64_t>(status.st_size);
    const uint64_t end = std::min(begin + kBytes, file & ~(system_page_bytes() - 1));
    if (offset + size > end) return;
    usable_ = overwrites_in_place(descriptor);
    if (!usable_) return;
    if (!std::exchange(guarded_, true)) install_fault_handlers();
    void* const mapped =
        ::mmap(nullptr, end - begin, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, static_cast<off_t>(begin));
    if (mapped == MAP_FAILED) return;
    // What comes next, while there is time.
    (void)::posix_fadvise(descriptor, static_cast<off_t>(end), kBytes, POSIX_FADV_WILLNEED);
    bytes_ = static_cast<char*>(mapped);
    begin_ = begin;
    size_ = end - begin;
    if (is_cached()) return;
    unmap();
    uncached_end_ = end;
  }
  // A write to a mapped page that is not in the page cache would wait until the disk has read it.
  bool is_cached() const {
    std::vector<unsigned char> pages(size_ / system_page_bytes());
    return ::mincore(bytes_, size_, pages.data()) != 0 ||
           std::ranges::all_of(pages, [](unsigned char flags) { return (flags & 1U) != 0; });
  }
  void unmap() {
    if (bytes_ != nullptr) ::munmap(bytes_, size_);
    bytes_ = nullptr;
    begin_ = size_ = 0;
  }

  bool usable_ = true;
  bool guarded_ = false;
  char* bytes_ = nullptr;
  uint64_t begin_ = 0;
  uint64_t size_ = 0;
  uint64_t uncached_end_ = 0;  // nothing before it is mapped
};

class PosixFile : public File {
 public:
  PosixFile(int descriptor, std::string path) : descriptor_(descriptor), path_(std::move(path)) {}
  ~PosixFile() override { ::close(descriptor_); }

  Result<size_t> pread(char* to, size_t size, uint64_t offset) override {
    size_t done = 0;
    while (done < size) {
      const ssize_t n = ::pread(descriptor_, to + done, size - done, static_cast<off_t>(offset + done));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return failure("cannot read", path_);
      if (n == 0) break;
      done += static_cast<size_t>(n);
    }
    return done;
  }

  Result<> pwrite(std::string_view bytes, uint64_t offset) override {
    while (!bytes.empty()) {
      const ssize_t n = ::pwrite(descriptor_, bytes.data(), bytes.size(), static_cast<off_t>(offset));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return failure("cannot write", path_);
      bytes.remove_prefix(static_cast<size_t>(n));
      offset += static_cast<uint64_t>(n);
    }
    return {};
  }

  // At one command per turn a pwrite is a sixth of the time. It is cheaper than page faults, though, where many pages
  // are written, or where each was just synced: a page's first write after a sync is a fault.
  Result<> overwrite(std::string_view bytes, uint64_t offset) override {
    const bool small = bytes.size() <= kMaxMappedBytes;
    if (!small) small_writes_.store(0, std::memory_order_relaxed);
    const bool often = small && small_writes_.fetch_add(1, std::memory_order_relaxed) >= kWritesBeforeMapping;
    char* const to = often ? window_.at(descriptor_, offset, bytes.size()) : nullptr;
    if (to != nullptr && run_guarded([&] { std::memcpy(to, bytes.data(), bytes.size()); })) return {};
    return write_whole_pages(bytes, offset);  // after a fault, this tells why
  }

  void prefer_in_place() override {
    if (const Result<uint64_t> bytes = size(); bytes && *bytes > 0) {
      (void)::fallocate(descriptor_, FALLOC_FL_UNSHARE_RANGE, 0, static_cast<off_t>(*bytes));
    } else if (long flags = 0; ::ioctl(descriptor_, FS_IOC_GETFLAGS, &flags) == 0) {
      flags |= FS_NOCOW_FL;
      (void)::ioctl(descriptor_, FS_IOC_SETFLAGS, &flags);
    }
  }

  Result<> datasync() override {
    small_writes_.store(0, std::memory_order_relaxed);
    // No loop on EINTR: whatever kept it from finishing, a second call would not prove anything.
    const SyncTimer timer;
    if (::fdatasync(descriptor_) != 0) return failure("cannot sync", path_);
    return {};
  }

  // Linux reports a failed write-back once per open file. A sandbox may lack or forbid the call, which does no harm.
  Result<> write_back(uint64_t offset, uint64_t size) override {
    constexpr unsigned kAndWait = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    if (::sync_file_range(descriptor_, static_cast<off64_t>(offset), static_cast<off64_t>(size), kAndWait) == 0)
      return {};
    const bool is_unsupported = errno == ENOSYS || errno == EOPNOTSUPP || errno == EINVAL || errno == EPERM;
    return is_unsupported ? Result<>() : failure("cannot sync", path_);
  }

  Result<uint64_t> size() override {
    struct stat status {};
    if (::fstat(descriptor_, &status) != 0) return failure("cannot stat", path_);
    return static_cast<uint64_t>(status.st_size);
  }

 private:
  // A recycled segment is hardly in the page cache any more. Where a write ends within a page, the caller would wait
  // until the disk has read the rest of it: 30 ms, when a flush keeps the disk busy.
  Result<> write_whole_pages(std::string_view bytes, uint64_t offset) {
    static constexpr char kZeros[kMaxPageBytes] = {};
    if (size_ == 0) {
      const Result<uint64_t> found = size();
      if (!found) return found.error();
      size_ = *found;
    }
    const uint64_t end = offset + bytes.size();
    const uint64_t page_end = std::min((end + system_page_bytes() - 1) & ~(system_page_bytes() - 1), size_);
    const auto part = [](const char* from, size_t size) { return iovec{const_cast<char*>(from), size}; };
    const iovec parts[] = {part(bytes.data(), bytes.size()), part(kZeros, page_end > end ? page_end - end : 0)};
    const ssize_t n = ::pwritev(descriptor_, parts, std::size(parts), static_cast<off_t>(offset));
    // What is left of it, and its error.
    const size_t done = std::min(static_cast<size_t>(std::max<ssize_t>(n, 0)), bytes.size());
    return pwrite(bytes.substr(done), offset + done);
  }

  static constexpr size_t kMaxMappedBytes = 16 * 1024;
  static constexpr uint32_t kWritesBeforeMapping = 16;

  const int descriptor_;
  const std::string path_;
  std::atomic<uint32_t> small_writes_{0};  // in a row, without a sync
  uint64_t size_ = 0;                      // of the file, once overwrite() has asked
  Window window_;
};

class PosixFileSystem : public FileSystem {
 public:
  Result<std::unique_ptr<File>> open(const std::string& path, Open mode) override {
    const int flags = O_RDWR | O_CLOEXEC | (mode == Open::kCreate ? O_CREAT | O_TRUNC : 0);
    const int descriptor = ::open(path.c_str(), flags, 0640);
    if (descriptor < 0) return failure("cannot open", path);
    return std::unique_ptr<File>(std::make_unique<PosixFile>(descriptor, path));
  }

  Result<> rename(const std::string& from, const std::string& to) override {
    if (::rename(from.c_str(), to.c_str()) != 0) return failure("cannot rename", from);
    return {};
  }

  Result<> unlink(const std::string& path) override {
    if (::unlink(path.c_str()) != 0) return failure("cannot remove", path);
    return {};
  }

  Result<> make_directory(const std::string& path) override {
    if (::mkdir(path.c_str(), 0750) != 0 && errno != EEXIST) return failure("cannot create directory", path);
    return {};
  }

  Result<> remove_directory(const std::string& path) override {
    if (::rmdir(path.c_str()) != 0) return failure("cannot remove directory", path);
    return {};
  }

  Result<> sync_directory(const std::string& path) override {
    const int descriptor = ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (descriptor < 0) return failure("cannot open directory", path);
    const PosixFile directory(descriptor, path);
    const SyncTimer timer;
    if (::fsync(descriptor) != 0) return failure("cannot sync directory", path);
    return {};
  }

  std::optional<VolumeSize> volume_size(const std::string& path) override {
    struct statfs status {};
    if (::statfs(path.c_str(), &status) != 0 || status.f_blocks == 0) return std::nullopt;
    const auto block_bytes = static_cast<uint64_t>(status.f_frsize);  // f_bsize is only the best transfer size
    return VolumeSize{status.f_blocks * block_bytes, status.f_bavail * block_bytes};
  }

  Result<std::vector<std::string>> list(const std::string& path) override {
    DIR* directory = ::opendir(path.c_str());
    if (directory == nullptr) {
      Error error = failure("cannot list", path);
      if (errno == ENOENT) error.code = ErrorCode::kNotFound;
      return error;
    }
    std::vector<std::string> names;
    errno = 0;
    while (const dirent* entry = ::readdir(directory)) {
      const std::string name = entry->d_name;
      if (name != "." && name != "..") names.push_back(name);
    }
    const int error_number = errno;
    ::closedir(directory);
    if (error_number != 0) return system_error(error_number, "cannot list " + path);
    std::sort(names.begin(), names.end());
    return names;
  }

  // It only appends, because a full disk may not give back space that was released.
  void keep_spare(const std::string& path, uint64_t bytes) override {
    const int descriptor = ::open(spare_of(path).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0640);
    if (descriptor < 0) return;
    PosixFile spare(descriptor, spare_of(path));
    if (const Result<uint64_t> size = spare.size(); size && *size < bytes)
      static_cast<void>(spare.pwrite(std::string(bytes - *size, '\0'), *size));
  }

  Result<> replace_using_spare(const std::string& path, std::string_view content) override {
    const std::string spare = spare_of(path);
    const Result<std::unique_ptr<File>> file = open(spare, Open::kExisting);
    if (!file) return file.error();
    if (Result<> written = (*file)->pwrite(content, 0); !written) return written;
    if (::truncate(spare.c_str(), static_cast<off_t>(content.size())) != 0) return failure("cannot truncate", spare);
    if (Result<> synced = (*file)->datasync(); !synced) return synced;
    if (::renameat2(AT_FDCWD, spare.c_str(), AT_FDCWD, path.c_str(), RENAME_EXCHANGE) == 0) return {};
    return rename(spare, path);  // without an exchange, the spare serves once
  }

 private:
  static std::string spare_of(const std::string& path) { return path + ".reserve"; }
};

}  // namespace

FileSystem& posix_file_system() {
  static PosixFileSystem file_system;
  return file_system;
}

uint64_t free_disk_bytes(const std::string& path) {
  const std::optional<VolumeSize> volume = posix_file_system().volume_size(path);
  return volume ? volume->free_bytes : UINT64_MAX;
}

bool may_copy_on_write(const std::string& path) {
  struct statfs status {};
  if (::statfs(path.c_str(), &status) != 0) return false;
  const long type = status.f_type;
  return type == BTRFS_SUPER_MAGIC || type == kXfs || type == kZfs || type == kBcachefs;
}

DirectoryLock::DirectoryLock(DirectoryLock&& other) noexcept : descriptor_(std::exchange(other.descriptor_, -1)) {}

DirectoryLock::~DirectoryLock() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

Result<DirectoryLock> lock_directory(const std::string& directory) {
  const std::string path = directory + "/lock";
  const int descriptor = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0640);
  if (descriptor < 0) return failure("cannot open", path);
  DirectoryLock lock(descriptor);
  if (::flock(descriptor, LOCK_EX | LOCK_NB) == 0) return lock;
  if (errno != EWOULDBLOCK) return failure("cannot lock", path);
  return Error{ErrorCode::kExists, directory + " is in use by another process (it holds " + path + ')'};
}

}  // namespace capstan::lmdb_store
