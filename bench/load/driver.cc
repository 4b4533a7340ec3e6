#include "bench/load/driver.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "resp/writer.h"

namespace capstan::bench {

namespace {

uint64_t number(std::string_view text) {
  uint64_t value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value);
  return value;
}

std::string wait_command(uint32_t replicas) {
  const std::string digits = std::to_string(replicas);
  return "*3\r\n$4\r\nWAIT\r\n$" + std::to_string(digits.size()) + "\r\n" + digits + "\r\n$1\r\n0\r\n";
}

// Returns the first error among the elements of EXEC's reply.
std::optional<std::string> error_among_elements(const resp::Reply& array) {
  std::string_view rest = array.bytes.substr(static_cast<size_t>(array.text.end() - array.bytes.begin()) + 2);
  resp::ReplyParser parser;
  for (resp::Reply element; parser.next(rest, element) == resp::ReplyParser::Outcome::kReply;) {
    if (element.is_error()) return std::string(element.text);
    rest.remove_prefix(element.bytes.size());
  }
  return std::nullopt;
}

}  // namespace

Driver::Driver(const DriverOptions& options, Budget& budget)
    : options_(options),
      budget_(budget),
      writer_(options.workload, options.seed),
      wait_(wait_command(options.wait_replicas)),
      received_(kReceiveBytes) {}

Driver::~Driver() {
  if (epoll_fd_ >= 0) ::close(epoll_fd_);
}

Result<> Driver::connect() {
  epoll_fd_ = epoll_create1(EPOLL_CLOEXEC);
  if (epoll_fd_ < 0) return system_error(errno, "epoll_create1");
  clients_.resize(options_.clients);
  for (uint32_t i = 0; i < options_.clients; ++i) {
    int fd = socket(options_.address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return system_error(errno, "socket");
    auto& channel = clients_[i].channel;
    channel =
        std::make_unique<cluster::Channel>(fd, options_.tls.get(), cluster::Channel::Side::kConnecting, options_.host);
    if (::connect(fd, reinterpret_cast<sockaddr*>(&options_.address), options_.address_bytes) != 0)
      return system_error(errno, "connect");
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (fcntl(fd, F_SETFL, O_NONBLOCK) != 0) return system_error(errno, "fcntl");
    if (const Result<> secured = channel->await_handshake(kPatience_ms); !secured)
      return Error{ErrorCode::kIo, options_.host + ": " + secured.error().message};
    if (Result<> ready = set_up(clients_[i]); !ready) return ready;
    epoll_event event{.events = EPOLLIN, .data = {.u32 = i}};
    if (epoll_ctl(epoll_fd_, EPOLL_CTL_ADD, fd, &event) != 0) return system_error(errno, "epoll_ctl");
  }
  return {};
}

Result<> Driver::set_up(Client& client) {
  std::vector<std::vector<std::string_view>> commands;
  if (!options_.user.empty()) {
    commands.push_back({"AUTH", options_.user, options_.password});
  } else if (!options_.password.empty()) {
    commands.push_back({"AUTH", options_.password});
  }
  for (const std::string& text : options_.setup)
    for (auto& words : split_commands(text)) commands.push_back(std::move(words));
  for (const auto& words : commands)
    if (Result<> answered = call(client, words); !answered) return answered;
  return {};
}

Result<> Driver::call(Client& client, const std::vector<std::string_view>& words) {
  using Outcome = resp::ReplyParser::Outcome;
  const std::string name(words.front());
  cluster::Channel& channel = *client.channel;
  resp::OutputBuffer request;
  resp::Writer writer(request, resp::Protocol::kResp2);
  writer.array(words.size());
  for (const std::string_view word : words) writer.bulk(word);
  for (;;) {
    resp::Reply reply;
    const Outcome outcome = client.parser.next(client.received, reply);
    if (outcome == Outcome::kMalformed) return Error{ErrorCode::kInvalid, name + ": the reply is not RESP"};
    if (outcome == Outcome::kReply) {
      if (reply.is_error()) return Error{ErrorCode::kInvalid, name + ": " + std::string(reply.text)};
      client.received.erase(0, reply.bytes.size());
      if (reply.is_push()) continue;
      return {};
    }
    const bool sends = !request.empty() || channel.unsent() > 0;
    if ((sends || !channel.holds_more()) && !channel.await(sends ? POLLOUT : POLLIN, kPatience_ms))
      return Error{ErrorCode::kIo, name + ": no reply"};
    const ssize_t bytes = sends ? channel.send(request.view()) : channel.receive(received_);
    if (bytes < 0 && errno == EAGAIN) continue;
    if (bytes < 0) return channel.failure(name.c_str());
    if (sends) {
      request.consume(static_cast<size_t>(bytes));
    } else if (bytes > 0) {
      client.received.append(received_.data(), static_cast<size_t>(bytes));
    } else {
      return Error{ErrorCode::kIo, name + ": the server closed the connection"};
    }
  }
}

void Driver::run(int64_t start_ns) {
  start_ns_ = start_ns;
  for (Client& client : clients_) fill_window(client);
  std::array<epoll_event, 128> events;
  while (busy_ > 0) {
    const bool is_paced = options_.interval_ns > 0;
    if (is_paced) send_on_schedule();
    int ready = epoll_wait(epoll_fd_, events.data(), static_cast<int>(events.size()), is_paced ? 0 : kPatience_ms);
    if (ready < 0 && errno == EINTR) continue;
    CHECK(ready >= 0);
    if (ready == 0) {
      for (Client& client : clients_) close(client, "no reply within a minute");
      return;
    }
    for (int i = 0; i < ready; ++i) {
      Client& client = clients_[events[static_cast<size_t>(i)].data.u32];
      uint32_t what = events[static_cast<size_t>(i)].events;
      if (client.channel && (what & EPOLLOUT)) flush(client);
      if (client.channel && (what & (EPOLLIN | EPOLLHUP | EPOLLERR))) receive(client);
      while (client.channel && client.channel->holds_more()) receive(client);
    }
  }
}

int64_t Driver::due_ns(const Client& client, uint64_t request) const {
  const int64_t offset_ns = options_.interval_ns / options_.clients * (&client - clients_.data());
  return start_ns_ + offset_ns + static_cast<int64_t>(request) * options_.interval_ns;
}

void Driver::send_on_schedule() {
  const int64_t deadline_ns = monotonic_ns() + int64_t{kPatience_ms} * 1'000'000;
  for (int64_t now_ns = monotonic_ns(); now_ns < deadline_ns; now_ns = monotonic_ns()) {
    int64_t wake_ns = deadline_ns;
    for (Client& client : clients_) {
      if (!client.busy || client.pending.size() >= options_.pipeline) continue;
      const bool is_over = budget_.is_over();
      if (is_over || due_ns(client, client.sent) <= now_ns) fill_window(client);
      if (!is_over) wake_ns = std::min(wake_ns, due_ns(client, client.sent));
    }
    const int64_t left_ns = std::max<int64_t>(wake_ns - monotonic_ns(), 0);
    const timespec left{.tv_sec = left_ns / 1'000'000'000, .tv_nsec = left_ns % 1'000'000'000};
    pollfd sockets{.fd = epoll_fd_, .events = POLLIN, .revents = 0};
    if (busy_ == 0 || ppoll(&sockets, 1, &left, nullptr) > 0) return;
  }
}

void Driver::fill_window(Client& client) {
  const bool waits = options_.wait_replicas > 0;
  if (client.pending.size() >= (waits ? 1 : options_.pipeline)) return;
  const bool is_paced = options_.interval_ns > 0;
  const int64_t now_ns = monotonic_ns();
  const uint32_t room = options_.pipeline - static_cast<uint32_t>(client.pending.size());
  uint32_t wanted = is_paced ? 0 : room;
  while (wanted < room && due_ns(client, client.sent + wanted) <= now_ns) ++wanted;
  const Budget::Share share = budget_.take(wanted);
  if (share.count == 0) return set_busy(client, !client.pending.empty() || !budget_.is_over());
  set_busy(client, true);
  if (client.written >= client.out.size() / 2) client.out.erase(0, std::exchange(client.written, 0));
  const uint64_t first_caller = static_cast<uint64_t>(&client - clients_.data()) * options_.pipeline;
  for (uint32_t i = 0; i < share.count; ++i, ++client.sent) {
    // Replies come in order, so the previous request of this caller has been answered.
    const uint64_t caller = first_caller + client.sent % options_.pipeline;
    const CommandWriter::Shape shape = writer_.append({share.first + i, client.sent, caller}, client.out);
    const int64_t sent_ns = is_paced ? due_ns(client, client.sent) : now_ns;
    client.pending.push_back({.sent_ns = sent_ns, .replies = shape.replies, .has_exec = shape.has_exec});
  }
  if (waits) {
    client.out += wait_;
    client.pending.push_back({.sent_ns = now_ns, .replies = 1, .is_wait = true});
  }
  flush(client);
}

void Driver::set_busy(Client& client, bool busy) {
  if (client.busy == busy) return;
  client.busy = busy;
  busy_ = busy ? busy_ + 1 : busy_ - 1;
}

void Driver::flush(Client& client) {
  while (client.written < client.out.size() || client.channel->unsent() > 0) {
    ssize_t sent = client.channel->send(std::string_view(client.out).substr(client.written));
    if (sent < 0 && errno == EINTR) continue;
    if (sent < 0 && errno == EAGAIN) return watch_writable(client, true);
    if (sent < 0) return close(client, client.channel->failure("send").message);
    client.written += static_cast<size_t>(sent);
  }
  watch_writable(client, false);
}

void Driver::watch_writable(Client& client, bool on) {
  if (client.watches_writable == on) return;
  client.watches_writable = on;
  epoll_event event{.events = EPOLLIN | (on ? EPOLLOUT : 0u),
                    .data = {.u32 = static_cast<uint32_t>(&client - clients_.data())}};
  CHECK(epoll_ctl(epoll_fd_, EPOLL_CTL_MOD, client.channel->descriptor(), &event) == 0);
}

void Driver::receive(Client& client) {
  ssize_t size = client.channel->receive(received_);
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (size <= 0)
    return close(client, size == 0 ? "the server closed the connection" : client.channel->failure("receive").message);
  std::string_view input(received_.data(), static_cast<size_t>(size));
  if (!client.received.empty()) input = client.received.append(input);
  if (!read_replies(client, input)) return close(client, "not the replies asked for");
  fill_window(client);
}

bool Driver::read_replies(Client& client, std::string_view input) {
  using Outcome = resp::ReplyParser::Outcome;
  int64_t now_ns = monotonic_ns();
  resp::Reply reply;
  Outcome outcome = Outcome::kIncomplete;
  while (!input.empty() && (outcome = client.parser.next(input, reply)) == Outcome::kReply) {
    input.remove_prefix(reply.bytes.size());
    if (reply.is_push()) continue;
    if (client.pending.empty()) return false;
    count(client, reply, now_ns);
  }
  client.received = std::string(input);
  return input.empty() || outcome == Outcome::kIncomplete;
}

std::optional<std::string> Driver::error_in(const resp::Reply& reply, const Pending& request) const {
  if (reply.is_error()) return std::string(reply.text);
  if (request.has_exec && reply.type == '*') return error_among_elements(reply);
  if (request.is_wait && number(reply.text) < options_.wait_replicas)
    return "too few replicas: " + std::string(reply.text);
  return std::nullopt;
}

void Driver::count(Client& client, const resp::Reply& reply, int64_t now_ns) {
  auto second = static_cast<size_t>((now_ns - start_ns_) / 1'000'000'000);
  if (second >= seconds_.size()) seconds_.resize(second + 1);
  Pending& request = client.pending.front();
  if (const std::optional<std::string> error = error_in(reply, request)) {
    request.failed = true;
    ++seconds_[second].errors;
    if (first_error_.empty()) first_error_ = *error;
  }
  if (--request.replies > 0) return;
  if (!request.is_wait && !request.failed) ++client.succeeded;
  if (request.is_wait || options_.wait_replicas == 0) {
    const uint32_t succeeded = std::exchange(client.succeeded, 0);
    if (succeeded > 0 && !request.failed) seconds_[second].latency.record(now_ns - request.sent_ns, succeeded);
  }
  client.pending.pop_front();
}

void Driver::close(Client& client, const std::string& why) {
  client.channel.reset();
  if (!client.busy) return;
  set_busy(client, false);
  uint64_t unanswered = 0;
  for (const Pending& request : client.pending) unanswered += request.replies;
  lost_ += std::max<uint64_t>(unanswered, 1);
  if (first_error_.empty()) first_error_ = why;
}

}  // namespace capstan::bench
