// A coroutine that pauses with `co_yield {}`, so that a caller can spread reading or writing a large value over time.
#pragma once

#include <coroutine>
#include <exception>
#include <utility>

namespace capstan::rdb {

class [[nodiscard]] Steps {
 public:
  // NOLINTNEXTLINE(readability-identifier-naming): the language fixes this name
  struct promise_type {
    Steps get_return_object() { return Steps(std::coroutine_handle<promise_type>::from_promise(*this)); }
    std::suspend_always initial_suspend() { return {}; }
    std::suspend_always final_suspend() noexcept { return {}; }
    std::suspend_always yield_value(std::suspend_always pause) { return pause; }
    void return_void() {}
    void unhandled_exception() { error = std::current_exception(); }

    std::exception_ptr error;
  };

  Steps(Steps&& other) noexcept : handle_(std::exchange(other.handle_, nullptr)) {}
  ~Steps() {
    if (handle_) handle_.destroy();
  }

  // Runs up to the next pause, and throws what the coroutine throws. False: it has ended.
  bool next() {
    if (!handle_.done()) handle_.resume();
    if (handle_.promise().error) std::rethrow_exception(handle_.promise().error);
    return !handle_.done();
  }
  void finish() {
    while (next()) {
    }
  }

 private:
  explicit Steps(std::coroutine_handle<promise_type> handle) : handle_(handle) {}

  std::coroutine_handle<promise_type> handle_;
};

}  // namespace capstan::rdb
