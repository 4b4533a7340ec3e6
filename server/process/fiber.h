// A function with its own stack, which can pause at any depth and continue later. It belongs to one thread. It must not
// pause while it handles an exception, and must have ended before it is destroyed.
#pragma once

#include <functional>
#include <memory>

namespace capstan {

class Fiber {
 public:
  // `body` must not throw.
  explicit Fiber(std::move_only_function<void()> body);
  Fiber(const Fiber&) = delete;
  ~Fiber();

  // Runs the body until it pauses or ends. Precondition: !ended().
  void resume();
  // Called by the body, or by a fiber that the body has resumed.
  void pause();
  bool ended() const { return ended_; }

  // Frees the stacks that this thread has kept for later fibers, and has not needed since the previous call.
  static void free_unused_stacks();

 private:
  struct Context;

  static void enter();

  std::move_only_function<void()> body_;
  std::unique_ptr<Context> context_;  // from the first resume() on
  bool ended_ = false;
};

}  // namespace capstan
