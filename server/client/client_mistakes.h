// Reports the mistakes of clients that are easy to miss. Each is logged at most once a minute. Any thread may use it.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <string_view>

namespace capstan {

struct CommandSpec;

inline constexpr std::string_view kMisplacedLevelRemedy =
    "Put CONSISTENCY and the level before the command, or use a login with that level.";
inline constexpr std::string_view kWeakUseRemedy =
    "Give locks and queues a login with consistency=strong; see docs/reference/regions.md#a-level-for-each-use.";

class ClientMistakes {
 public:
  // The command ends with CONSISTENCY and a level, not in capitals, and has no trailing form.
  void note_misplaced_level(const CommandSpec& spec, const std::string& address);
  // Describes the last such command; empty if there was none for an hour.
  std::string misplaced_level() const;

  // A lock or a blocking command got a weak level from the `source`, such as "login", with this name.
  void note_weak_use(std::string_view source, std::string_view name, bool blocks);
  // The descriptions of those in the last hour, with the times when they expire.
  std::map<std::string, int64_t> weak_uses();

  void note_failed_handshake(const std::string& address, const std::string& reason);
  uint64_t failed_handshakes() const { return failed_handshakes_; }

  // CONFIG RESETSTAT.
  void reset() {
    misplaced_in_ = nullptr;
    failed_handshakes_ = 0;
    const std::scoped_lock lock(mutex_);
    weak_uses_.clear();
    for (std::atomic<int64_t>& next_ms : next_weak_use_ms_) next_ms = 0;
  }

 private:
  std::atomic<const CommandSpec*> misplaced_in_{nullptr};
  std::atomic<int64_t> next_level_line_ms_{0};
  std::atomic<uint64_t> failed_handshakes_{0};
  std::atomic<int64_t> next_handshake_line_ms_{0};
  std::array<std::atomic<int64_t>, 1024> next_weak_use_ms_{};  // by hash, so that a repeated use needs no mutex
  std::mutex mutex_;                                           // guards weak_uses_
  std::map<std::string, int64_t> weak_uses_;
};

}  // namespace capstan
