// Shares the disk between clients and background work. The rate of background requests rises while the journal's syncs
// and clients' reads are quick, and falls when they are delayed. It does no I/O and reads no clock. Any thread.
//
// Costs are in requests (paced_work.h), and times in nanoseconds of the monotonic clock.
#pragma once

#include <array>
#include <cstdint>
#include <mutex>

namespace capstan::lmdb_store {

class DiskPacer {
 public:
  // Requests a second.
  static constexpr double kMinRate = 500;
  static constexpr double kCloudSpeed = 3000;
  static constexpr double kMaxSpeed = 40'000;  // beyond this, a flush is limited by its CPU time

  // --- the foreground
  void note_sync(int64_t took_ns, int64_t now_ns);
  void note_read(uint64_t cost, int64_t took_ns, int64_t now_ns);
  // The cost of all noted reads.
  uint64_t reads();
  // Several reads at a time have been slow for seconds. Slow reads that follow one another do not count.
  bool are_reads_queued(int64_t now_ns);

  // --- the background
  // Returns when these requests may start. They start at once if they are urgent, or if clients leave the disk alone.
  int64_t reserve(uint64_t cost, bool is_urgent, int64_t now_ns);
  // How many requests may be issued together.
  uint64_t burst(bool is_urgent, int64_t now_ns);
  double rate();

  // --- the speed of flushes in place
  // Only a series of transactions without a pause measures it, because a cloud volume allows short bursts.
  // `cost` counts each changed page, and `requests` counts adjacent ones once.
  void note_flush(uint64_t cost, uint64_t requests, int64_t took_ns, bool was_paced, int64_t now_ns);
  // That of a default cloud volume until a flush has shown another.
  double speed();
  // The same in requests: what scattered reads can expect.
  double request_speed();
  // Whether it has settled within the last minutes.
  bool is_speed_recent(int64_t now_ns);

 private:
  struct Window {
    int64_t start_ns = 0;
    int64_t delayed_ns = 0;  // of the foreground
    uint64_t cost = 0;       // of the background
  };
  struct Sample {
    uint64_t cost = 0;
    uint64_t requests = 0;
    int64_t took_ns = 0;
  };

  // A delay counts with this `weight`.
  void note_foreground(int64_t took_ns, int64_t usual_ns, double weight, int64_t now_ns);
  void adapt_rate(int64_t now_ns);
  int64_t usual_sync_ns() const;

  std::mutex mutex_;  // guards everything
  double rate_ = kCloudSpeed / 3;
  Window window_;
  int64_t next_start_ns_ = 0;
  int64_t contended_until_ns_ = 0;
  std::array<int64_t, 4> last_syncs_ns_{};
  int64_t last_sync_end_ns_ = 0;
  uint64_t total_cost_ = 0;                  // of all reads and background work
  std::array<uint64_t, 2> cost_at_syncs_{};  // its value when the last two syncs ended
  double speed_ = kCloudSpeed;
  double request_speed_ = kCloudSpeed;
  int64_t speed_recent_until_ns_ = 0;
  Sample sample_;
  uint64_t reads_ = 0;
  int64_t slow_reads_end_ns_ = 0;  // when the slow reads would have ended, one after another
};

}  // namespace capstan::lmdb_store
