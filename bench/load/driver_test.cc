#include "bench/load/driver.h"

#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <functional>
#include <thread>
#include <vector>

#include "base/clock.h"

namespace capstan::bench {
namespace {

// Listens on a free port of 127.0.0.1, and points `options` at it.
int listen_for(DriverOptions& options) {
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  auto& address = reinterpret_cast<sockaddr_in&>(options.address);
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  options.address_bytes = sizeof(sockaddr_in);
  options.clients = 1;
  options.workload.operation = Operation::kGet;
  BOOST_REQUIRE(bind(listener, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  BOOST_REQUIRE(listen(listener, 1) == 0);
  BOOST_REQUIRE(getsockname(listener, reinterpret_cast<sockaddr*>(&address), &options.address_bytes) == 0);
  return listener;
}

// A server for one connection. `answer` gets the number of the command, from 1; an empty reply closes the connection.
// lines: of the commands, over and over.
class ScriptedServer {
 public:
  explicit ScriptedServer(std::function<std::string(int)> answer, size_t piece = 1 << 20,
                          std::vector<int> lines = {kLinesOfGet})
      : answer_(std::move(answer)), piece_(piece), lines_(std::move(lines)), listener_(listen_for(options)) {
    thread_ = std::thread([this] { serve(); });
  }
  ~ScriptedServer() {
    thread_.join();
    close(listener_);
  }

  static constexpr int kLinesOfGet = 5, kLinesOfWait = 7;
  DriverOptions options;

 private:
  int lines_of(int command) const { return lines_[static_cast<size_t>(command) % lines_.size()]; }

  void serve() {
    int fd = accept(listener_, nullptr, nullptr);
    char buffer[4096];
    int lines = 0, commands = 0;
    bool over = false;
    for (ssize_t size; (size = recv(fd, buffer, sizeof buffer, 0)) > 0;) {
      lines += static_cast<int>(std::count(buffer, buffer + size, '\n'));
      std::string out;
      for (; !over && lines >= lines_of(commands); ++commands) {
        lines -= lines_of(commands);
        std::string reply = answer_(commands + 1);
        over = reply.empty();
        out += reply;
      }
      for (size_t at = 0; at < out.size(); at += piece_)
        send(fd, out.data() + at, std::min(piece_, out.size() - at), MSG_NOSIGNAL);
      if (over) shutdown(fd, SHUT_WR);  // a close with unread requests would reset the connection
    }
    close(fd);
  }

  std::function<std::string(int)> answer_;
  size_t piece_;
  std::vector<int> lines_;
  int listener_;
  std::thread thread_;
};

// A driver with one client, whose server is played by the test.
class Conversation {
 public:
  Conversation(DriverOptions options, uint64_t requests) : budget_(requests) {
    const int listener = listen_for(options);
    driver_ = std::make_unique<Driver>(options, budget_);
    BOOST_REQUIRE(driver_->connect().ok());
    fd_ = accept(listener, nullptr, nullptr);
    close(listener);
    const timeval patience{.tv_sec = 30, .tv_usec = 0};
    setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    thread_ = std::jthread([this] { driver_->run(monotonic_ns()); });
  }
  ~Conversation() { close(fd_); }

  // Returns the bytes of one read.
  std::string read() const {
    char buffer[4096];
    return {buffer, static_cast<size_t>(std::max<ssize_t>(recv(fd_, buffer, sizeof buffer, 0), 0))};
  }
  void answer(int requests) const {
    std::string out;
    for (int i = 0; i < requests; ++i) out += "+OK\r\n";
    send(fd_, out.data(), out.size(), MSG_NOSIGNAL);
  }
  // Waits for the end of the run, and returns its latencies.
  Histogram finish() {
    thread_.join();
    Histogram all;
    for (const Second& second : driver_->seconds()) all.merge(second.latency);
    return all;
  }

 private:
  Budget budget_;
  std::unique_ptr<Driver> driver_;
  int fd_ = -1;
  std::jthread thread_;
};

// One command of one word for each letter.
std::string commands(std::string_view letters) {
  std::string out;
  for (const char letter : letters) out += std::string("*1\r\n$1\r\n") + letter + "\r\n";
  return out;
}

DriverOptions window_of(uint32_t pipeline, std::vector<Request> requests) {
  DriverOptions options;
  options.pipeline = pipeline;
  options.workload.requests = std::move(requests);
  options.workload.rotate = true;
  return options;
}

struct Outcome {
  uint64_t replies = 0, errors = 0, lost = 0;
  std::string first_error;
};

Outcome drive(const DriverOptions& options, uint64_t commands) {
  Budget budget(commands);
  Driver driver(options, budget);
  BOOST_REQUIRE(driver.connect().ok());
  driver.run(monotonic_ns());
  Outcome outcome{.lost = driver.lost(), .first_error = driver.first_error()};
  for (const Second& second : driver.seconds()) {
    outcome.replies += second.latency.count();
    outcome.errors += second.errors;
  }
  return outcome;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(driver_test)

BOOST_AUTO_TEST_CASE(every_command_is_sent_and_every_reply_counted) {
  ScriptedServer server([](int n) { return n % 2 ? "$5\r\nhello\r\n" : "$-1\r\n"; }, 3);
  server.options.pipeline = 7;
  Outcome outcome = drive(server.options, 100);
  BOOST_TEST(outcome.replies == 100u);
  BOOST_TEST(outcome.errors == 0u);
  BOOST_TEST(outcome.lost == 0u);
}

BOOST_AUTO_TEST_CASE(the_replies_of_one_read_release_as_many_requests_in_one_write) {
  Conversation server(window_of(4, {{"A"}, {"B"}, {"C"}}), 9);
  BOOST_REQUIRE(server.read() == commands("ABCA"));
  server.answer(1);
  BOOST_REQUIRE(server.read() == commands("B"));
  server.answer(3);
  BOOST_REQUIRE(server.read() == commands("CAB"));
  server.answer(2);
  BOOST_REQUIRE(server.read() == commands("C"));
  server.answer(3);
  BOOST_TEST(server.finish().count() == 9u);
}

BOOST_AUTO_TEST_CASE(a_request_of_several_commands_takes_one_place_until_its_last_reply) {
  Conversation server(window_of(2, {{"A"}, {"B; C"}}), 4);
  BOOST_REQUIRE(server.read() == commands("ABC"));
  server.answer(2);
  BOOST_REQUIRE(server.read() == commands("A"));
  server.answer(1);
  BOOST_REQUIRE(server.read() == commands("BC"));
  server.answer(3);
  BOOST_TEST(server.finish().count() == 4u);
}

BOOST_AUTO_TEST_CASE(latency_runs_from_the_release_of_each_request) {
  Conversation server(window_of(2, {{"A"}}), 3);
  BOOST_REQUIRE(server.read() == commands("AA"));
  const int64_t second_is_sent_ns = monotonic_ns();
  while (monotonic_ns() - second_is_sent_ns < 5'000'000) std::this_thread::yield();
  const int64_t third_is_unsent_ns = monotonic_ns();
  server.answer(1);
  BOOST_REQUIRE(server.read() == commands("A"));
  const int64_t second_is_unanswered_ns = monotonic_ns();
  server.answer(2);
  const Histogram latency = server.finish();
  const auto third_at_most = static_cast<uint64_t>(monotonic_ns() - third_is_unsent_ns);
  BOOST_TEST(latency.quantile_ns(0) <= third_at_most + third_at_most / 64);
  BOOST_TEST(latency.max_ns() >= static_cast<uint64_t>(second_is_unanswered_ns - second_is_sent_ns));
}

BOOST_AUTO_TEST_CASE(a_caller_has_one_request_in_flight) {
  const auto of = [](char caller) { return std::string("*1\r\n$14\r\n1-00000000000") + caller + "\r\n"; };
  Conversation server(window_of(3, {{"<caller>"}}), 5);
  BOOST_REQUIRE(server.read() == of('0') + of('1') + of('2'));
  server.answer(2);
  BOOST_REQUIRE(server.read() == of('0') + of('1'));
  server.answer(3);
  BOOST_TEST(server.finish().count() == 5u);
}

BOOST_AUTO_TEST_CASE(set_up_commands_come_first_and_do_not_count) {
  ScriptedServer server([](int n) { return n == 1 ? "%1\r\n+proto\r\n:3\r\n" : ">1\r\n+invalidate\r\n+OK\r\n"; }, 3);
  server.options.setup = {"HELLO 3; SELECT 1", "SELECT 2"};
  Outcome outcome = drive(server.options, 10);
  BOOST_TEST(outcome.replies == 10u);
  BOOST_TEST(outcome.lost == 0u);
}

BOOST_AUTO_TEST_CASE(a_refused_set_up_command_prevents_the_run) {
  ScriptedServer server([](int n) { return n == 1 ? "+OK\r\n" : "-ERR out of range\r\n"; });
  server.options.setup = {"HELLO 3; SELECT 99"};
  Budget budget(1);
  const Result<> connected = Driver(server.options, budget).connect();
  BOOST_REQUIRE(!connected.ok());
  BOOST_TEST(connected.error().message == "SELECT: ERR out of range");
}

BOOST_AUTO_TEST_CASE(an_error_in_any_reply_or_inside_exec_fails_the_request) {
  const std::vector<std::string> replies = {
      "-ERR early\r\n", "*0\r\n", "+OK\r\n", "*2\r\n:1\r\n-ERR inside\r\n", "+OK\r\n", "*1\r\n$4\r\n-ERR\r\n"};
  ScriptedServer server([&](int n) { return replies.at(static_cast<size_t>(n - 1)); }, 1 << 20, {3});
  server.options.workload.requests = {{"MULTI; exec"}};
  Outcome outcome = drive(server.options, 3);
  BOOST_TEST(outcome.replies == 1u);
  BOOST_TEST(outcome.errors == 2u);
}

BOOST_AUTO_TEST_CASE(error_replies_are_no_operations_and_the_first_one_is_kept) {
  ScriptedServer server([](int n) { return n < 9 ? "+OK\r\n" : "-ERR number " + std::to_string(n) + "\r\n"; });
  Outcome outcome = drive(server.options, 10);
  BOOST_TEST(outcome.replies == 8u);
  BOOST_TEST(outcome.errors == 2u);
  BOOST_TEST(outcome.first_error == "ERR number 9");
}

BOOST_AUTO_TEST_CASE(commands_of_a_connection_that_breaks_are_lost) {
  ScriptedServer server([](int n) { return n < 12 ? "+OK\r\n" : ""; });
  server.options.pipeline = 5;
  Outcome outcome = drive(server.options, 100);
  BOOST_TEST(outcome.replies == 11u);
  BOOST_TEST(outcome.lost == 5u);
  BOOST_TEST(outcome.first_error == "the server closed the connection");
}

BOOST_AUTO_TEST_CASE(commands_count_when_enough_replicas_have_them) {
  constexpr int kGet = ScriptedServer::kLinesOfGet;
  ScriptedServer server([](int n) { return n % 3 != 0 ? "+OK\r\n"
                                           : n == 6   ? ":1\r\n"
                                                      : ":2\r\n"; }, 1 << 20,
                        {kGet, kGet, ScriptedServer::kLinesOfWait});
  server.options.pipeline = 2;
  server.options.wait_replicas = 2;
  Outcome outcome = drive(server.options, 20);
  BOOST_TEST(outcome.replies == 18u);
  BOOST_TEST(outcome.errors == 1u);
  BOOST_TEST(outcome.lost == 0u);
  BOOST_TEST(outcome.first_error == "too few replicas: 1");
}

BOOST_AUTO_TEST_CASE(a_server_that_says_more_than_was_asked_is_left) {
  ScriptedServer server([](int) { return "+OK\r\n+OK\r\n"; });
  Outcome outcome = drive(server.options, 100);
  BOOST_TEST(outcome.lost == 1u);
  BOOST_TEST(outcome.first_error == "not the replies asked for");
}

BOOST_AUTO_TEST_CASE(a_fixed_rate_sends_nothing_early_and_counts_latency_from_the_due_time) {
  for (const int64_t late_ns : {int64_t{0}, int64_t{100'000'000'000}}) {
    ScriptedServer server([](int) { return "+OK\r\n"; });
    server.options.interval_ns = 2'000'000;
    Budget budget(10);
    Driver driver(server.options, budget);
    BOOST_REQUIRE(driver.connect().ok());
    const int64_t start_ns = monotonic_ns() - late_ns;
    driver.run(start_ns);
    BOOST_TEST(monotonic_ns() - start_ns >= 9 * server.options.interval_ns);
    Histogram all;
    for (const Second& second : driver.seconds()) all.merge(second.latency);
    BOOST_TEST(all.count() == 10u);
    BOOST_TEST(driver.lost() == 0u);
    BOOST_TEST(all.quantile_ns(0.1) >= static_cast<uint64_t>(late_ns / 2));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::bench
