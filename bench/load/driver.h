// Clients with a sliding window: each keeps `pipeline` requests in flight, and every reply releases a new request.
// The replies of one read release their requests in one write, as in a multiplexing client.
// One epoll loop per thread drives its share of the clients.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "bench/load/histogram.h"
#include "bench/load/workload.h"
#include "cluster/net/channel.h"
#include "resp/reply.h"

namespace capstan::bench {

struct DriverOptions {
  sockaddr_storage address{};
  socklen_t address_bytes = 0;
  std::string host = "127.0.0.1";
  std::shared_ptr<const cluster::TlsContext> tls;  // nullptr: plain
  std::string user;
  std::string password;
  std::vector<std::string> setup;  // commands for each connection before the run, written as in a Request
  uint32_t clients = 50;           // of this driver
  uint32_t pipeline = 1;           // requests in flight per client
  // Above 0, each write to the socket ends with a WAIT for so many replicas. Its requests stay in flight until the WAIT
  // is answered, so the window moves in whole batches.
  uint32_t wait_replicas = 0;
  WorkloadOptions workload;
  uint64_t seed = 1;
  // Above 0, each client has one request due per interval, and the clients take turns. A request's latency counts from
  // its due time, also if a full window delays it. Excludes wait_replicas.
  int64_t interval_ns = 0;
};

// What happened in one second of the run. A request belongs to the second in which its last reply came, and its
// latency runs from its own release. A request with an error reply is not in the histogram.
struct Second {
  Histogram latency;
  uint64_t errors = 0;
};

class Driver {
 public:
  // `budget` is shared by all drivers of the run and outlives them.
  Driver(const DriverOptions& options, Budget& budget);
  ~Driver();
  Driver(const Driver&) = delete;
  Driver& operator=(const Driver&) = delete;

  // Connects all clients, blocking.
  Result<> connect();
  // Runs until the budget is used up and every reply is there, or no reply came for kPatience_ms. To be called once, in
  // any thread; start_ns (monotonic) is the beginning of second 0.
  void run(int64_t start_ns);

  // After run():
  const std::vector<Second>& seconds() const { return seconds_; }
  uint64_t lost() const { return lost_; }  // commands without a reply, at least one per connection that broke
  const std::string& first_error() const { return first_error_; }

 private:
  static constexpr int kPatience_ms = 60'000;
  static constexpr size_t kReceiveBytes = 256 * 1024;

  // A request in flight, or a WAIT.
  struct Pending {
    int64_t sent_ns = 0;
    uint32_t replies = 0;  // still to come
    bool has_exec = false;
    bool is_wait = false;
    bool failed = false;
  };

  struct Client {
    std::unique_ptr<cluster::Channel> channel;  // nullptr: closed
    bool busy = false;                          // from its first request until it has none in flight or left to send
    std::deque<Pending> pending;
    uint64_t sent = 0;       // requests so far
    uint32_t succeeded = 0;  // answered requests that count once their WAIT is answered
    std::string out;         // [written, size) is still to be sent
    size_t written = 0;
    bool watches_writable = false;
    resp::ReplyParser parser;
    std::string received;  // the beginning of a reply whose end has not come yet
  };

  // Sends AUTH and the set-up commands, blocking.
  Result<> set_up(Client& client);
  Result<> call(Client& client, const std::vector<std::string_view>& words);
  int64_t due_ns(const Client& client, uint64_t request) const;
  // Sends requests as they become due, until a socket is ready, the run is over, or kPatience_ms have passed.
  void send_on_schedule();
  void fill_window(Client& client);
  void set_busy(Client& client, bool busy);
  void flush(Client& client);
  void receive(Client& client);
  // What is in `input`, which begins with what the client had received before; false if it is not RESP.
  bool read_replies(Client& client, std::string_view input);
  std::optional<std::string> error_in(const resp::Reply& reply, const Pending& request) const;
  void count(Client& client, const resp::Reply& reply, int64_t now_ns);
  void watch_writable(Client& client, bool on);
  void close(Client& client, const std::string& why);

  DriverOptions options_;
  Budget& budget_;
  CommandWriter writer_;
  const std::string wait_;
  int epoll_fd_ = -1;
  int64_t start_ns_ = 0;
  uint32_t busy_ = 0;  // how many clients are
  std::vector<Client> clients_;
  std::vector<char> received_;
  std::vector<Second> seconds_;
  uint64_t lost_ = 0;
  std::string first_error_;
};

}  // namespace capstan::bench
