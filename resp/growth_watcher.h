// Lets a thread learn that one of its output buffers is about to grow by much.
#pragma once

#include <cstddef>

namespace capstan::resp {

class OutputBuffer;

class GrowthWatcher {
 public:
  // Smaller buffers grow without a call.
  static constexpr size_t kWatchedBytes = 256 << 10;

  // The buffer needs room for `bytes` more, and may copy its content. If this throws, the content stays as it is.
  virtual void before_growth(const OutputBuffer& buffer, size_t bytes) = 0;

 protected:
  ~GrowthWatcher() = default;
};

// nullptr: nobody watches this thread's buffers.
inline constinit thread_local GrowthWatcher* growth_watcher = nullptr;

}  // namespace capstan::resp
