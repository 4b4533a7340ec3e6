#include "simulation/machines/simulated_connection.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "resp/reply_items.h"

namespace capstan {

std::vector<std::string> array_elements(std::string_view reply) {
  CHECK(reply.starts_with('*'), reply);
  std::vector<std::string> elements;
  for (const resp::Reply& item : resp::array_items(resp::first_reply(reply)))
    elements.emplace_back(item.is_null ? "" : item.text);
  return elements;
}

std::vector<std::string> split_replies(std::string_view bytes) {
  std::vector<std::string> replies;
  while (!bytes.empty()) bytes.remove_prefix(replies.emplace_back(resp::first_reply(bytes).bytes).size());
  return replies;
}

bool SimulatedReply::refused() const {
  const auto errors = {"-CLUSTERDOWN", "-TRYAGAIN", "-STALE", "-OVERLOADED", "-MISCONF", "-NOREPLICAS"};
  return std::ranges::any_of(errors, [this](const char* error) { return bytes.starts_with(error); });
}

SimulatedConnection::~SimulatedConnection() { close(descriptor_); }

// ---- requests

void SimulatedConnection::add(const SimulatedRequest& request, SimulatedReply blank, OnReply on_reply) {
  const bool is_transaction = request.commands.size() > 1;
  requests_.push_back({std::move(blank), std::move(on_reply), 0, is_transaction, request.is_last});
  if (std::exchange(database_, request.database) != request.database)
    add_command({}, {"select", std::to_string(database_)});
  if (!is_transaction) return add_command(request.consistency, request.commands[0]);
  add_command({}, {"multi"});
  for (const CommandWords& words : request.commands) add_command({}, words);
  add_command(request.consistency, {"exec"});
}

void SimulatedConnection::add_command(const Consistency& consistency, const CommandWords& words) {
  const std::string prefix = consistency == Consistency() ? "" : "CONSISTENCY " + consistency.to_string() + ' ';
  std::vector<std::string_view> all;
  for (std::string_view rest = prefix; !rest.empty();)
    rest.remove_prefix(all.emplace_back(rest.substr(0, rest.find(' '))).size() + 1);
  all.insert(all.end(), words.begin(), words.end());
  output_ += '*' + std::to_string(all.size()) + "\r\n";
  for (const std::string_view word : all)
    output_.append('$' + std::to_string(word.size()) + "\r\n").append(word).append("\r\n");
  ++requests_.back().awaited;
}

void SimulatedConnection::send(Random& random) {
  const size_t size = random.chance(0.1) ? 1 + random.below(output_.size()) : output_.size();
  const ssize_t sent = ::send(descriptor_, output_.data(), size, MSG_NOSIGNAL);
  if (sent > 0) output_.erase(0, static_cast<size_t>(sent));
}

// ---- replies

void SimulatedConnection::receive(Callbacks& callbacks) {
  if (requests_.empty() && !on_message_) return;
  char buffer[16384];
  ssize_t size = 0;
  do {
    size = recv(descriptor_, buffer, sizeof buffer, 0);
    if (size > 0) input_.append(buffer, static_cast<size_t>(size));
  } while (size == sizeof buffer);
  const bool is_closed = size == 0 || (size < 0 && errno != EAGAIN);
  resp::Reply reply;
  while (!input_.empty()) {
    const resp::ReplyParser::Outcome outcome = resp::ReplyParser().next(input_, reply);
    CHECK(outcome != resp::ReplyParser::Outcome::kMalformed, input_);
    if (outcome == resp::ReplyParser::Outcome::kIncomplete) break;
    take_reply(reply.bytes, callbacks);
    input_.erase(0, reply.bytes.size());
  }
  if (is_closed) lose(callbacks);
}

void SimulatedConnection::take_reply(std::string_view bytes, Callbacks& callbacks) {
  constexpr std::string_view kDiscarded = "-EXECABORT Transaction discarded because of: ";
  if (requests_.empty() || bytes.starts_with('>')) {
    CHECK(on_message_ != nullptr, "a request is answered once");
    callbacks.emplace_back(std::bind_front(on_message_, SimulatedReply{std::string(bytes)}));
    return;
  }
  OpenRequest& request = requests_.front();
  if (--request.awaited > 0) {
    CHECK(bytes == "+OK\r\n" || bytes == "+QUEUED\r\n", bytes);
    return;
  }
  if (request.is_transaction && bytes.starts_with('*') && bytes != "*-1\r\n") bytes.remove_prefix(bytes.find('\n') + 1);
  request.reply.bytes = bytes;
  if (bytes.starts_with(kDiscarded)) request.reply.bytes.replace(0, kDiscarded.size(), "-");
  ended_ = request.is_last;
  callbacks.emplace_back(std::bind_front(std::move(request.on_reply), std::move(request.reply)));
  requests_.pop_front();
}

void SimulatedConnection::lose(Callbacks& callbacks) {
  const SimulatedReply loss{"-UNCERTAIN the connection was lost\r\n", true};
  ended_ = true;
  for (OpenRequest& request : std::exchange(requests_, {}))
    callbacks.emplace_back(std::bind_front(std::move(request.on_reply), loss));
  if (on_message_) callbacks.emplace_back(std::bind_front(std::exchange(on_message_, nullptr), loss));
}

}  // namespace capstan
