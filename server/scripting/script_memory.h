// Bounds the memory of all scripts that run on a node at the same time (docs/reference/scripting.md, "Limits of time
// and memory").
//
// Nobody knows in advance how much a script will take. So scripts first grow in a common pool. A script that does not
// fit there needs a *reservation*, which covers the most that one script may take. If none is free, the script is
// rolled back, and waits in line for one. It then holds no memory and no locks.
#pragma once

#include <atomic>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>

namespace capstan::scripting {

// One for each node, owned by a shared_ptr. Any thread may use it.
class ScriptMemory : public std::enable_shared_from_this<ScriptMemory> {
 public:
  // The limits of one request and of one script.
  void configure(uint64_t request_bytes, uint64_t script_bytes, unsigned workers);

 private:
  friend class ScriptClaim;

  enum class State : uint8_t { kInPool, kWaiting, kReserved };
  struct Holder {
    ~Holder() { node->remove(*this); }

    const std::shared_ptr<ScriptMemory> node;
    uint64_t pooled_bytes = 0;
    std::atomic<State> state = State::kInPool;
  };

  bool grow(Holder& holder, uint64_t bytes);
  void remove(Holder& holder);
  // Precondition: the mutex is locked.
  void serve_line();

  std::atomic<uint64_t> max_unchecked_bytes_ = UINT64_MAX;
  std::mutex mutex_;
  uint64_t pool_limit_ = UINT64_MAX;
  uint64_t pooled_bytes_ = 0;
  uint64_t max_reservations_ = 1;
  uint64_t reservations_ = 0;
  std::list<Holder*> line_;
};

// One request's part of the ScriptMemory. It keeps a reservation, or its place in line, until it is destroyed.
class ScriptClaim {
 public:
  // A script may always grow by this much.
  static constexpr uint64_t kFreeBytes = 1 << 20;

  // The running script has grown by `bytes` in all. Returns false if it must be rolled back, and wait.
  bool grow(ScriptMemory& node, uint64_t bytes);
  // The most that the script may allocate before it can call grow().
  uint64_t max_unchecked_bytes(const ScriptMemory& node) const {
    return has_state(ScriptMemory::State::kReserved) ? UINT64_MAX : node.max_unchecked_bytes_.load();
  }
  // Takes a reservation, or a place in line.
  void reserve(ScriptMemory& node) { grow(node, kMoreThanAnyPool); }
  // The script has ended, so its part of the pool is free.
  void end_run() {
    if (has_state(ScriptMemory::State::kInPool)) holder_.reset();
  }
  // Another thread may end the wait at any time, and sends no message.
  bool is_waiting() const { return has_state(ScriptMemory::State::kWaiting); }

 private:
  static constexpr uint64_t kMoreThanAnyPool = UINT64_MAX / 2;

  bool has_state(ScriptMemory::State state) const { return holder_ && holder_->state == state; }

  std::unique_ptr<ScriptMemory::Holder> holder_;
};

}  // namespace capstan::scripting
