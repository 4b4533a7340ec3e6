// Each case crashes a child process. The suite crash_report sends signals to a real server.
#include "server/process/crash_report.h"

#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <boost/test/unit_test.hpp>
#include <csignal>
#include <future>

#include "lmdb-store/io/fault_guard.h"
#include "server/process/fiber.h"
#include "server/process/log.h"
#include "server/process/running_command.h"
#include "server/table/command.h"

namespace capstan {
namespace {

#ifdef CAPSTAN_SANITIZED
constexpr bool kReportsCrashes = false;
#else
constexpr bool kReportsCrashes = true;
#endif

struct Crash {
  int signal = 0;
  std::string log;

  bool shows(std::string_view text) const { return log.find(text) != std::string::npos; }
};

Crash crash_in_child(absl::FunctionRef<void()> body) {
  std::array<int, 2> pipe_ends{};
  BOOST_REQUIRE(::pipe(pipe_ends.data()) == 0);
  const pid_t child = ::fork();
  if (child == 0) {
    const rlimit no_core{0, 0};
    ::setrlimit(RLIMIT_CORE, &no_core);
    for (const int output : {STDOUT_FILENO, STDERR_FILENO}) ::dup2(pipe_ends[1], output);
    CHECK(open_log("").ok());
    install_crash_report([](const CommandSpec& spec) { return CommandName{"", spec.name}; });
    lmdb_store::install_fault_handlers();
    body();
    ::_exit(0);
  }
  ::close(pipe_ends[1]);
  Crash crash;
  std::array<char, 4096> buffer{};
  for (ssize_t size = 0; (size = ::read(pipe_ends[0], buffer.data(), buffer.size())) > 0;)
    crash.log.append(buffer.data(), size);
  ::close(pipe_ends[0]);
  int status = 0;
  ::waitpid(child, &status, 0);
  crash.signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
  return crash;
}

void overflow_the_stack() {
  volatile bool goes_on = true;
  if (goes_on) overflow_the_stack();
  goes_on = false;
}

void write_through_null() {
  int* volatile pointer = nullptr;
  *pointer = 1;  // NOLINT(clang-analyzer-core.NullDereference)
}

void call_through_null() {
  void (*volatile function)() = nullptr;
  function();  // NOLINT(clang-analyzer-core.CallAndMessage)
}

void throw_a_value() { throw std::out_of_range("secret"); }

}  // namespace

BOOST_AUTO_TEST_SUITE(crash_report_test)

BOOST_AUTO_TEST_CASE(a_stack_overflow_is_reported_on_any_thread_and_in_a_fiber) {
  if (!kReportsCrashes) return;
  const auto in_a_fiber = [] { Fiber(overflow_the_stack).resume(); };
  for (const Crash& crash :
       {crash_in_child(in_a_fiber), crash_in_child([] { std::async(std::launch::async, overflow_the_stack).wait(); }),
        crash_in_child([&] { std::thread(in_a_fiber).join(); })}) {
    BOOST_TEST(crash.signal == SIGSEGV);
    BOOST_TEST((crash.shows("overflow_the_stack") && crash.shows("end of the crash report")), crash.log);
  }
}

BOOST_AUTO_TEST_CASE(only_a_fault_outside_a_guard_is_reported) {
  if (!kReportsCrashes) return;
  const Crash crash = crash_in_child([] {
    for (int i = 0; i < 2; ++i) CHECK(!lmdb_store::run_guarded(write_through_null));
    log_info("the guard has held");
    write_through_null();
  });
  BOOST_TEST(crash.signal == SIGSEGV);
  BOOST_TEST(crash.log.find("the guard has held") < crash.log.find("crashed"));
  BOOST_TEST((crash.shows("cause: SIGSEGV") && crash.shows("write_through_null")), crash.log);
}

BOOST_AUTO_TEST_CASE(a_call_through_a_null_pointer_has_a_trace) {
  if (!kReportsCrashes) return;
  const Crash crash = crash_in_child(call_through_null);
  BOOST_TEST(crash.signal == SIGSEGV);
  BOOST_TEST((crash.shows("crash_in_child") && crash.shows("end of the crash report")), crash.log);
}

BOOST_AUTO_TEST_CASE(a_failed_check_is_reported_without_the_message_of_an_unchecked_result) {
  if (!kReportsCrashes) return;
  const Crash explained = crash_in_child([] { CHECK(::getpid() == 0, "the reason"); });
  BOOST_TEST(explained.signal == SIGABRT);
  BOOST_TEST(explained.shows("CHECK(::getpid() == 0) failed: the reason"), explained.log);
  const Crash unchecked = crash_in_child([] { Result<int>(Error{ErrorCode::kInvalid, "secret"}).value(); });
  BOOST_TEST((unchecked.shows("CHECK(ok()) failed") && !unchecked.shows("secret")), unchecked.log);
}

BOOST_AUTO_TEST_CASE(an_uncaught_exception_is_reported_without_its_message) {
  if (!kReportsCrashes) return;
  const Crash crash = crash_in_child([] { std::thread(throw_a_value).join(); });
  BOOST_TEST(crash.signal == SIGABRT);
  BOOST_TEST((crash.shows("uncaught exception std::out_of_range") && crash.shows("throw_a_value")), crash.log);
  BOOST_TEST(!crash.shows("secret"));
}

BOOST_AUTO_TEST_CASE(a_paused_fiber_keeps_its_running_command_to_itself) {
  const CommandSpec inner{.name = "inner"};
  Fiber fiber([&] {
    const RunningCommandScope running(inner);
    fiber.pause();
    BOOST_TEST(running_command == &inner);
  });
  fiber.resume();
  BOOST_TEST(running_command == nullptr);
  const CommandSpec outer{.name = "outer"};
  const RunningCommandScope running(outer);
  fiber.resume();
  BOOST_TEST(running_command == &outer);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
