#include "server/process/fiber.h"

#include <sys/mman.h>
#include <ucontext.h>

#include <algorithm>
#include <vector>

#include "base/check.h"
#include "server/process/running_command.h"

// The sanitizers have to be told about other stacks. These are null in a build without them.
extern "C" {
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
[[gnu::weak]] void __sanitizer_start_switch_fiber(void** fake_stack, const void* bottom, size_t size);
[[gnu::weak]] void __sanitizer_finish_switch_fiber(void* fake_stack, const void** old_bottom, size_t* old_size);
[[gnu::weak]] void __asan_unpoison_memory_region(const volatile void* address, size_t size);
[[gnu::weak]] void* __tsan_get_current_fiber();
[[gnu::weak]] void* __tsan_create_fiber(unsigned flags);
[[gnu::weak]] void __tsan_destroy_fiber(void* fiber);
[[gnu::weak]] void __tsan_switch_to_fiber(void* fiber, unsigned flags);
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
}

namespace capstan {
namespace {

// As large as a thread's, because Lua's recursion limits assume that. Only the pages in use take memory.
constexpr size_t kFiberStackBytes = size_t{8} << 20;
constexpr size_t kFiberGuardBytes = size_t{64} << 10;
constexpr size_t kIdleFiberStacks = 64;

struct UnmapStack {
  void operator()(void* stack) const { munmap(stack, kFiberStackBytes); }
};
using FiberStack = std::unique_ptr<void, UnmapStack>;

thread_local std::vector<FiberStack> idle_fiber_stacks;
thread_local size_t unused_fiber_stacks = 0;  // the first of those, since free_unused_stacks()
thread_local Fiber* starting_fiber = nullptr;

FiberStack take_fiber_stack() {
  if (!idle_fiber_stacks.empty()) {
    FiberStack stack = std::move(idle_fiber_stacks.back());
    idle_fiber_stacks.pop_back();
    unused_fiber_stacks = std::min(unused_fiber_stacks, idle_fiber_stacks.size());
    return stack;
  }
  void* const memory = mmap(nullptr, kFiberStackBytes, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK, -1, 0);
  CHECK(memory != MAP_FAILED && mprotect(memory, kFiberGuardBytes, PROT_NONE) == 0, "a stack can be allocated");
  madvise(memory, kFiberStackBytes, MADV_NOHUGEPAGE);
  return FiberStack(memory);
}

// One end of a switch.
struct FiberSide {
  ucontext_t registers{};
  const void* bottom = nullptr;
  size_t size = 0;
  void* tsan_fiber = nullptr;
};

// Unlike swapcontext(), these two calls do not make AddressSanitizer reset the shadow of the whole stack.
void switch_fiber(FiberSide& from, FiberSide& to, bool returns) {
  void* fake_stack = nullptr;
  volatile bool is_back = false;
  const CommandSpec* const volatile own_command = running_command;
  if (__tsan_get_current_fiber != nullptr) from.tsan_fiber = __tsan_get_current_fiber();
  CHECK(getcontext(&from.registers) == 0);
  if (!is_back) {
    is_back = true;
    if (__sanitizer_start_switch_fiber != nullptr)
      __sanitizer_start_switch_fiber(returns ? &fake_stack : nullptr, to.bottom, to.size);
    if (__tsan_switch_to_fiber != nullptr) __tsan_switch_to_fiber(to.tsan_fiber, 0);
    setcontext(&to.registers);
  }
  running_command = own_command;
  if (__sanitizer_finish_switch_fiber != nullptr) __sanitizer_finish_switch_fiber(fake_stack, &to.bottom, &to.size);
}

}  // namespace

struct Fiber::Context {
  FiberStack stack = take_fiber_stack();
  FiberSide own;
  FiberSide caller;
};

Fiber::Fiber(std::move_only_function<void()> body) : body_(std::move(body)) {}

Fiber::~Fiber() {
  if (!context_) return;
  CHECK(ended_, "a fiber ends before it is destroyed");
  if (__tsan_destroy_fiber != nullptr) __tsan_destroy_fiber(context_->own.tsan_fiber);
  // The frames of the last switch were never left.
  constexpr size_t kLastFramesBytes = 16 << 10;
  if (__asan_unpoison_memory_region != nullptr) {
    __asan_unpoison_memory_region(static_cast<char*>(context_->stack.get()) + kFiberStackBytes - kLastFramesBytes,
                                  kLastFramesBytes);
  }
  if (idle_fiber_stacks.size() < kIdleFiberStacks) idle_fiber_stacks.push_back(std::move(context_->stack));
}

void Fiber::resume() {
  if (!context_) {
    context_ = std::make_unique<Context>();
    FiberSide& own = context_->own;
    CHECK(getcontext(&own.registers) == 0);
    own.bottom = own.registers.uc_stack.ss_sp = context_->stack.get();
    own.size = own.registers.uc_stack.ss_size = kFiberStackBytes;
    makecontext(&own.registers, &Fiber::enter, 0);
    if (__tsan_create_fiber != nullptr) own.tsan_fiber = __tsan_create_fiber(0);
    starting_fiber = this;
  }

  switch_fiber(context_->caller, context_->own, true);
}

void Fiber::pause() { switch_fiber(context_->own, context_->caller, true); }

// A stack keeps every page that a deep recursion has touched. One stays, for the occasional fiber.
void Fiber::free_unused_stacks() {
  const auto surplus = static_cast<ptrdiff_t>(std::max<size_t>(unused_fiber_stacks, 1) - 1);
  idle_fiber_stacks.erase(idle_fiber_stacks.begin(), idle_fiber_stacks.begin() + surplus);
  unused_fiber_stacks = idle_fiber_stacks.size();
}

void Fiber::enter() {
  Fiber& fiber = *starting_fiber;
  FiberSide& caller = fiber.context_->caller;
  if (__sanitizer_finish_switch_fiber != nullptr)
    __sanitizer_finish_switch_fiber(nullptr, &caller.bottom, &caller.size);
  fiber.body_();
  fiber.ended_ = true;
  switch_fiber(fiber.context_->own, caller, false);
}

}  // namespace capstan
