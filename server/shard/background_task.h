// One long piece of disk work on a thread of its own. The owner, a worker, polls for its result.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <thread>
#include <utility>

#include "lmdb-store/backend/read_pool.h"

namespace capstan {

class BackgroundTask {
 public:
  using Work = std::function<Result<>(const std::atomic<bool>& cancelled)>;

  // running_in_process: counts the tasks of this kind, so that shards can take turns.
  BackgroundTask(const lmdb_store::Completions& owner, std::atomic<unsigned>& running_in_process)
      : owner_(owner), running_in_process_(running_in_process) {}
  BackgroundTask(const BackgroundTask&) = delete;
  ~BackgroundTask() { stop(); }

  // From start() until its result is taken.
  bool active() const { return thread_.joinable(); }
  // Starts the work, unless it is not urgent and another task of this kind runs. Precondition: !active().
  bool start(bool urgent, Work work) {
    if (running_in_process_++ != 0 && !urgent) {
      --running_in_process_;
      return false;
    }
    done_ = cancelled_ = false;
    thread_ = std::thread([this, run = std::move(work)] {
      result_ = run(cancelled_);
      --running_in_process_;
      done_ = true;
      owner_.wake();
    });
    return true;
  }
  std::optional<Result<>> take_result() {
    if (!active() || !done_) return std::nullopt;
    thread_.join();
    return result_;
  }
  void cancel() { cancelled_ = true; }
  // Cancels the work, waits for it and drops its result.
  void stop() {
    cancel();
    if (active()) thread_.join();
  }

 private:
  const lmdb_store::Completions& owner_;
  std::atomic<unsigned>& running_in_process_;
  std::atomic<bool> cancelled_{false};
  std::atomic<bool> done_{false};
  Result<> result_;
  std::thread thread_;
};

}  // namespace capstan
