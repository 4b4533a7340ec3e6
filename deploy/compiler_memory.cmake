# Compilers touch a gigabyte of memory at random, so they are faster with jemalloc and huge pages. GCC maps most of its
# memory itself, and many kernels give huge pages only on request. A preloaded library therefore adds that request.
#
# Sets `fast_memory` to the words to put before a compiler's command, or to nothing if the libraries cannot be loaded.
set(huge_pages ${CMAKE_BINARY_DIR}/huge_pages)
file(CONFIGURE OUTPUT ${huge_pages}.c CONTENT [[
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

void* mmap(void* address, size_t size, int protection, int flags, int file, off_t offset) {
  void* mapped = (void*)syscall(SYS_mmap, address, size, (long)protection, (long)flags, (long)file, offset);
  if (mapped != MAP_FAILED && (flags & MAP_ANONYMOUS)) madvise(mapped, size, MADV_HUGEPAGE);
  return mapped;
}
void* mmap64(void*, size_t, int, int, int, off_t) __attribute__((alias("mmap")));
]])
execute_process(COMMAND ${CMAKE_C_COMPILER} -shared -fPIC ${huge_pages}.c -o ${huge_pages}.so OUTPUT_QUIET ERROR_QUIET)

# The loader only warns about a library that it cannot preload, for example one that a cross compiler has built.
set(fast_memory env LD_PRELOAD=${huge_pages}.so:libjemalloc.so.2)
execute_process(COMMAND ${fast_memory} ${CMAKE_CXX_COMPILER} --version
    RESULT_VARIABLE probe_status ERROR_VARIABLE probe_warning OUTPUT_QUIET)
if(NOT probe_status EQUAL 0 OR NOT probe_warning STREQUAL "")
  set(fast_memory "")
endif()
