// An alternate stack for the signal handlers of the thread that creates it. Without one, no handler can run after a
// stack overflow.
#pragma once

#include <csignal>

namespace capstan {

class SignalStack {
 public:
  SignalStack() {
    const stack_t stack{.ss_sp = bytes_, .ss_flags = 0, .ss_size = sizeof bytes_};
    ::sigaltstack(&stack, nullptr);
  }
  SignalStack(const SignalStack&) = delete;
  ~SignalStack() {
    const stack_t none{.ss_sp = nullptr, .ss_flags = SS_DISABLE, .ss_size = 0};
    ::sigaltstack(&none, nullptr);
  }

 private:
  char bytes_[64 << 10];  // uninitialised, so that its pages take no memory until a handler runs
};

}  // namespace capstan
