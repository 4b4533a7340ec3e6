// One long piece of disk work on a thread of its own. The owner, a worker, polls for its result.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "lmdb-store/backend/read_pool.h"
#include "server/process/platform.h"

namespace capstan {

class BackgroundTask {
 public:
  using Work = std::move_only_function<Result<>(const std::atomic<bool>& cancelled)>;

  // running_in_process: counts the tasks of this kind, so that shards can take turns.
  BackgroundTask(Platform& platform, const lmdb_store::Completions& owner, std::atomic<unsigned>& running_in_process)
      : platform_(platform), owner_(owner), running_in_process_(running_in_process) {}
  BackgroundTask(const BackgroundTask&) = delete;
  ~BackgroundTask() { stop(); }

  // From start() until its result is taken.
  bool active() const { return thread_ != nullptr; }
  // A task of this kind is running in the process.
  bool is_kind_running() const { return running_in_process_ != 0; }
  // Starts the work, unless it is not urgent and another task of this kind runs. Precondition: !active().
  bool start(bool urgent, Work work) {
    if (running_in_process_++ != 0 && !urgent) {
      --running_in_process_;
      return false;
    }
    done_ = cancelled_ = false;
    thread_ = platform_.start_thread([this, run = std::move(work)]() mutable {
      result_ = run(cancelled_);
      --running_in_process_;
      done_ = true;
      owner_.wake();
    });
    return true;
  }
  std::optional<Result<>> take_result() {
    if (!active() || !done_) return std::nullopt;
    thread_.reset();
    return result_;
  }
  void cancel() { cancelled_ = true; }
  // Cancels the work, waits for it and drops its result.
  void stop() {
    cancel();
    thread_.reset();
  }

 private:
  Platform& platform_;
  const lmdb_store::Completions& owner_;
  std::atomic<unsigned>& running_in_process_;
  std::atomic<bool> cancelled_{false};
  std::atomic<bool> done_{false};
  Result<> result_;
  std::unique_ptr<Platform::Thread> thread_;
};

}  // namespace capstan
