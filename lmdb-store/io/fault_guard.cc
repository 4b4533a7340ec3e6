#include "lmdb-store/io/fault_guard.h"

#include <spdlog/spdlog.h>
#include <unistd.h>

#include <atomic>
#include <csetjmp>
#include <csignal>
#include <mutex>

namespace capstan::lmdb_store {
namespace {

thread_local sigjmp_buf* current_guard = nullptr;
struct sigaction previous_actions[NSIG];

void on_fault(int number, siginfo_t* info, void* context) {
  // A guard does not save the signal mask, which would take a system call.
  ::pthread_sigmask(SIG_SETMASK, &static_cast<ucontext_t*>(context)->uc_sigmask, nullptr);
  const bool from_hardware = info->si_code > 0;
  if (from_hardware) fail_guard();
  // The faulting instruction runs again, and reaches the previous handler.
  ::sigaction(number, &previous_actions[number], nullptr);
  if (!from_hardware) ::raise(number);
}

}  // namespace

void install_fault_handlers() {
  static std::mutex mutex;
  const std::lock_guard lock(mutex);
  for (const int number : {SIGBUS, SIGSEGV, SIGFPE}) {
    struct sigaction action {};
    ::sigaction(number, nullptr, &action);
    if (action.sa_sigaction == on_fault) continue;
    previous_actions[number] = action;
    action = {};
    action.sa_sigaction = on_fault;
    action.sa_flags = SA_SIGINFO | SA_ONSTACK;
    ::sigaction(number, &action, nullptr);
  }
}

bool run_guarded(absl::FunctionRef<void()> access) {
  sigjmp_buf guard;
  sigjmp_buf* volatile const outer = current_guard;
  if (sigsetjmp(guard, 0) != 0) {
    current_guard = outer;
    return false;
  }
  current_guard = &guard;
  std::atomic_signal_fence(std::memory_order_seq_cst);
  access();
  std::atomic_signal_fence(std::memory_order_seq_cst);
  current_guard = outer;
  return true;
}

void fail_guard() {
  if (current_guard != nullptr) siglongjmp(*current_guard, 1);
}

void stop_for_storage_failure(std::string_view reason) {
  spdlog::default_logger_raw()->log(spdlog::level::critical, spdlog::string_view_t(reason.data(), reason.size()));
  spdlog::default_logger_raw()->flush();
  ::_exit(1);
}

}  // namespace capstan::lmdb_store
