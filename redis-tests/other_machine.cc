// Preloaded into a server under test, to imitate other kernels and file systems:
//   LMDB_PAGE_BYTES  the page size that LMDB is told, and gives to new files
//   MEMORY_BYTES     the size of the memory
//   FREE_BLOCKS      the number of free 4 KiB blocks, on a file system that prefers transfers of 1 MiB
//   FILE_SYSTEM_TYPE the magic number of every file system, in hexadecimal
// Data files are always mapped at an address that is not a multiple of 8 KiB, as a kernel with 4 KiB pages may do.

#include <dlfcn.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <cstring>

// dlsym() cannot find the original functions, because it allocates, and the allocator calls them.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" long __sysconf(int name) noexcept;

namespace {

bool is_in_lmdb(const void* code) {
  Dl_info library;
  return dladdr(code, &library) != 0 && std::strstr(library.dli_fname, "liblmdb") != nullptr;
}

char* map_memory(void* address, size_t bytes, int protection, int flags, int descriptor, off_t offset) {
  // NOLINTNEXTLINE(performance-no-int-to-ptr)
  return reinterpret_cast<char*>(syscall(SYS_mmap, address, bytes, protection, flags, descriptor, offset));
}

// Returns a free range that begins at an odd multiple of the page size.
char* reserve_misaligned(size_t bytes) {
  const auto page = static_cast<size_t>(getpagesize());
  char* const range = map_memory(nullptr, bytes + page, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  const bool is_odd = reinterpret_cast<uintptr_t>(range) / page % 2 == 1;
  munmap(is_odd ? range + bytes : range, page);
  return is_odd ? range : range + page;
}

}  // namespace

extern "C" long sysconf(int name) noexcept {
  if (const char* const memory = name == _SC_PHYS_PAGES ? std::getenv("MEMORY_BYTES") : nullptr)
    return std::atol(memory) / getpagesize();
  const char* const bytes = name == _SC_PAGESIZE ? std::getenv("LMDB_PAGE_BYTES") : nullptr;
  return bytes != nullptr && is_in_lmdb(__builtin_return_address(0)) ? std::atol(bytes) : __sysconf(name);
}

extern "C" void* mmap(void* address, size_t bytes, int protection, int flags, int descriptor, off_t offset) noexcept {
  if (descriptor >= 0 && protection == PROT_READ && flags == MAP_SHARED)
    return map_memory(reserve_misaligned(bytes), bytes, protection, flags | MAP_FIXED, descriptor, offset);
  return map_memory(address, bytes, protection, flags, descriptor, offset);
}

extern "C" void* mmap64(void* address, size_t bytes, int protection, int flags, int descriptor, off_t offset) noexcept {
  return mmap(address, bytes, protection, flags, descriptor, offset);
}

extern "C" int statfs(const char* path, struct statfs* status) noexcept {
  const auto result = static_cast<int>(syscall(SYS_statfs, path, status));
  if (const char* const type = std::getenv("FILE_SYSTEM_TYPE")) status->f_type = std::strtol(type, nullptr, 16);
  if (const char* const blocks = std::getenv("FREE_BLOCKS")) {
    status->f_bavail = std::strtoull(blocks, nullptr, 10);
    status->f_frsize = 4096;
    status->f_bsize = 1 << 20;
  }
  return result;
}
