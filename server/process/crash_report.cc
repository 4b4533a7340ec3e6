// Abseil's failure signal handler does not fit: it takes SIGTERM, always prints to stderr, and follows frame pointers,
// which the C library lacks. So glibc's backtrace() finds the frames, and Abseil names them.
#include "server/process/crash_report.h"

#include <absl/debugging/stacktrace.h>
#include <absl/debugging/symbolize.h>
#include <absl/strings/str_format.h>
#include <cxxabi.h>
#include <dlfcn.h>
#include <execinfo.h>
#include <ucontext.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <exception>
#include <span>
#include <system_error>

#include "base/check_reporter.h"
#include "base/version.h"
#include "server/process/log.h"
#include "server/process/running_command.h"
#include "server/process/signal_stack.h"

// Null in a build without sanitizers.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" [[gnu::weak]] void __sanitizer_set_report_path(const char* path);

namespace capstan {
namespace {

constexpr int kMaxStackFrames = 64;
constexpr unsigned kReportTimeoutS = 5;

CommandNamer command_namer = nullptr;
std::atomic<pid_t> reporting_thread = 0;
std::atomic<int> fatal_signal = 0;  // of the first crash

template <typename... Arguments>
void report_line(const absl::FormatSpec<Arguments...>& format, const Arguments&... arguments) {
  std::array<char, kMaxCrashLineBytes> line{};
  absl::SNPrintF(line.data(), line.size(), format, arguments...);
  log_crash(line.data());
}

void restore_default_action(int number) {
  struct sigaction action {};
  action.sa_handler = SIG_DFL;
  ::sigaction(number, &action, nullptr);
}

[[noreturn]] void die_by_fatal_signal() {
  const int number = fatal_signal;
  restore_default_action(number);
  sigset_t only{};
  sigemptyset(&only);
  sigaddset(&only, number);
  ::pthread_sigmask(SIG_UNBLOCK, &only, nullptr);
  ::raise(number);
  constexpr int kKilledBySignal = 128;
  ::_exit(kKilledBySignal + number);  // the first process of a container ignores a signal that it sends to itself
}

// Only the first crash is reported. A report that crashes or hangs, as on a full pipe, ends the process as it is.
void begin_report(int number) {
  if (pid_t first = 0; !reporting_thread.compare_exchange_strong(first, ::gettid())) {
    if (first == ::gettid()) die_by_fatal_signal();
    while (true) ::pause();
  }
  fatal_signal = number;
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGALRM, [](int) { die_by_fatal_signal(); });
  ::alarm(kReportTimeoutS);
  report_line("Capstan %s crashed in thread %d", kCapstanVersion.data(), ::gettid());
}

void report_running_command() {
  if (running_command == nullptr) return report_line("running command: none");
  const auto [container, name] = command_namer(*running_command);
  report_line("running command: %s%s%s", container, container.empty() ? "" : "|", name);
}

// `is_exact`: the address is that of an instruction, and no return address, which may lie behind its function.
void report_frame(size_t number, const void* address, bool is_exact) {
  const char* const instruction = static_cast<const char*>(address) - (is_exact ? 0 : 1);
  std::array<char, 512> symbol{};
  const char* const function = absl::Symbolize(instruction, symbol.data(), symbol.size()) ? symbol.data() : "?";
  Dl_info object{};
  if (::dladdr(instruction, &object) == 0) return report_line("  #%d %s", number, function);
  const char* const slash = std::strrchr(object.dli_fname, '/');
  report_line("  #%d %s (%s+%#x)", number, function, slash != nullptr ? slash + 1 : object.dli_fname,
              instruction - static_cast<const char*>(object.dli_fbase));
}

// The trace begins at `interrupted` if it has that frame, and so leaves out the signal handlers.
void report_frames(std::span<void* const> frames, const void* interrupted) {
  if (const auto first = std::ranges::find(frames, interrupted); first != frames.end()) frames = {first, frames.end()};
  report_line("stack trace:");
  for (size_t i = 0; i < frames.size(); ++i) report_frame(i, frames[i], frames[i] == interrupted);
  report_line("end of the crash report");
}

void report_stack(const void* interrupted = nullptr) {
  std::array<void*, kMaxStackFrames> frames{};
  report_frames(std::span(frames).first(::backtrace(frames.data(), kMaxStackFrames)), interrupted);
}

// After a call through a bad pointer, backtrace() would fault when it reads the code there.
void report_stack_by_frame_pointers(const void* context) {
  std::array<void*, kMaxStackFrames> frames{};
  const int depth = absl::GetStackTraceWithContext(frames.data(), kMaxStackFrames, 0, context, nullptr);
  report_frames(std::span(frames).first(depth), nullptr);
}

const void* interrupted_instruction([[maybe_unused]] const ucontext_t& context) {
  uintptr_t address = 0;
#if defined(__x86_64__)
  address = context.uc_mcontext.gregs[REG_RIP];
#elif defined(__aarch64__)
  address = context.uc_mcontext.pc;
#endif
  return reinterpret_cast<const void*>(address);  // NOLINT(performance-no-int-to-ptr)
}

// The address of a fault is left out, because a wild pointer may consist of a value's bytes.
void on_fatal_signal(int number, siginfo_t* info, void* context) {
  begin_report(number);
  const bool is_fault = info->si_code > 0;
  if (is_fault) {
    report_line("cause: SIG%s, code %d", ::sigabbrev_np(number), info->si_code);
  } else if (info->si_pid != ::getpid()) {
    report_line("cause: SIG%s, sent by process %d", ::sigabbrev_np(number), info->si_pid);
  } else {
    report_line("cause: SIG%s, sent by kill() or abort()", ::sigabbrev_np(number));  // a fault guard hides the sender
  }
  report_running_command();
  const void* const instruction = interrupted_instruction(*static_cast<const ucontext_t*>(context));
  if (is_fault && number == SIGSEGV && info->si_addr == instruction) {
    report_stack_by_frame_pointers(context);
  } else {
    report_stack(instruction);
  }
  if (!is_fault) die_by_fatal_signal();
  // The signal stays blocked until this handler returns, so a core dump has the registers of the fault.
  restore_default_action(number);
  ::raise(number);
}

// Result::value() passes on the message of any Error, which may quote a client's input. The messages of all other
// checks are written for the log.
[[noreturn]] void on_failed_check(const char* file, int line, const char* condition, std::string_view why) {
  begin_report(SIGABRT);
  if (std::string_view(file).ends_with("base/result.h")) why = {};
  report_line("cause: %s:%d: CHECK(%s) failed%s%s", file, line, condition, why.empty() ? "" : ": ", why);
  report_running_command();
  report_stack();
  die_by_fatal_signal();
}

// what() is left out, because it may quote a client's input.
void report_exception() {
  const std::type_info* const type = abi::__cxa_current_exception_type();
  if (type == nullptr) return report_line("cause: std::terminate()");
  const char* const readable = abi::__cxa_demangle(type->name(), nullptr, nullptr, nullptr);
  report_line("cause: uncaught exception %s", readable != nullptr ? readable : type->name());
  try {
    throw;
  } catch (const std::system_error& error) {
    report_line("error code: %s", error.code().message());
  } catch (...) {
    return;
  }
}

[[noreturn]] void on_terminate() {
  begin_report(SIGABRT);
  report_exception();
  report_running_command();
  report_stack();
  die_by_fatal_signal();
}

}  // namespace

void install_crash_report(CommandNamer namer) {
  if (__sanitizer_set_report_path != nullptr) return;
  command_namer = namer;
  absl::InitializeSymbolizer(program_invocation_name);
  void* frame = nullptr;
  ::backtrace(&frame, 1);  // the first call loads the unwinder, which allocates
  static const SignalStack main_thread_stack;
  struct sigaction action {};
  action.sa_sigaction = on_fatal_signal;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK;
  for (const int number : {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP, SIGSYS})
    ::sigaction(number, &action, nullptr);
  check_reporter = on_failed_check;
  std::set_terminate(on_terminate);
}

}  // namespace capstan
