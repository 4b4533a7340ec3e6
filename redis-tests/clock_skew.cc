// Preloaded into a server under test: shifts its wall clock by the environment's CLOCK_SKEW_MS.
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

const int64_t kSkewNs = configured_skew_ns();

}  // namespace

// Uses the system call: dlsym() allocates, and the allocator reads the clock.
extern "C" int clock_gettime(clockid_t clock_id, timespec* tp) noexcept {
  const auto result = static_cast<int>(syscall(SYS_clock_gettime, clock_id, tp));
  if (result != 0 || clock_id != CLOCK_REALTIME) return result;
  const int64_t now_ns = tp->tv_sec * kSecondNs + tp->tv_nsec + kSkewNs;
  tp->tv_sec = now_ns / kSecondNs;
  tp->tv_nsec = now_ns % kSecondNs;
  return 0;
}
