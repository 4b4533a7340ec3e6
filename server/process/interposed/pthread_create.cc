// Gives every new thread a SignalStack, also those of std::async and of libraries, by interposing pthread_create().
// It is in no library, and builds with sanitizers leave it out, because they interpose that function themselves.
#include <dlfcn.h>
#include <pthread.h>

#include <cerrno>
#include <memory>
#include <new>

#include "server/process/signal_stack.h"

namespace {

struct ThreadStart {
  void* (*routine)(void*);
  void* argument;
};

// The signal stack lies at the top of the thread's stack, which an overflow leaves intact.
void* run_with_signal_stack(void* owned_start) {
  const ThreadStart start = *std::unique_ptr<ThreadStart>(static_cast<ThreadStart*>(owned_start));
  const capstan::SignalStack signal_stack;
  return start.routine(start.argument);
}

}  // namespace

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
extern "C" int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*routine)(void*),
                              void* argument) noexcept {
  static const auto create = reinterpret_cast<decltype(&pthread_create)>(::dlsym(RTLD_NEXT, "pthread_create"));
  if (attributes != nullptr) return create(thread, attributes, routine, argument);  // its stack may be too small
  auto* const start = new (std::nothrow) ThreadStart{routine, argument};
  if (start == nullptr) return EAGAIN;
  const int error = create(thread, attributes, run_with_signal_stack, start);
  if (error != 0) delete start;
  return error;
}
