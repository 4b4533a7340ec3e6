// Preloaded into a server under test: shifts its wall clock by the environment's CLOCK_SKEW_MS. With
// CLOCK_SKEW_FILE, the shift is the 64-bit number of milliseconds in that file instead, which a test may overwrite.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <ctime>

namespace {

constexpr int64_t kSecondNs = 1'000'000'000;

int64_t configured_skew_ns() noexcept {
  const char* const text = std::getenv("CLOCK_SKEW_MS");
  return text == nullptr ? 0 : std::strtoll(text, nullptr, 10) * 1'000'000;
}

const volatile int64_t* map_skew_file() noexcept {
  const char* const path = std::getenv("CLOCK_SKEW_FILE");
  if (path == nullptr) return nullptr;
  const int file = open(path, O_RDONLY | O_CLOEXEC);
  void* const mapped = mmap(nullptr, sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
  if (mapped == MAP_FAILED) std::abort();
  close(file);
  return static_cast<const volatile int64_t*>(mapped);
}

const int64_t kSkewNs = configured_skew_ns();
const volatile int64_t* const kFileSkewMs = map_skew_file();

}  // namespace

// Uses the system call: dlsym() allocates, and the allocator reads the clock.
extern "C" int clock_gettime(clockid_t clock_id, timespec* tp) noexcept {
  const auto result = static_cast<int>(syscall(SYS_clock_gettime, clock_id, tp));
  if (result != 0 || clock_id != CLOCK_REALTIME) return result;
  const int64_t skew_ns = kFileSkewMs != nullptr ? *kFileSkewMs * 1'000'000 : kSkewNs;
  const int64_t now_ns = tp->tv_sec * kSecondNs + tp->tv_nsec + skew_ns;
  tp->tv_sec = now_ns / kSecondNs;
  tp->tv_nsec = now_ns % kSecondNs;
  return 0;
}
