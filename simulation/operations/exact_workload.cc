#include "simulation/operations/exact_workload.h"

#include <algorithm>

#include "server/client/client_set.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

std::string bulk_reply(const std::string& text) { return '$' + std::to_string(text.size()) + "\r\n" + text + "\r\n"; }

}  // namespace

void ExactWorkload::step(bool sends) {
  constexpr int kDepth = 16;
  if (sends && !is_connected_) subscribe();
  Client& consumer = clients_[0];
  if (sends && consumer.unanswered == 0)
    expect(consumer, {{"BLMOVE", "{0}jobs", random_.chance(0.5) ? "{0}done" : "{2}done", "LEFT", "LEFT", "0"}},
           bulk_reply(consumer.count("jobs", 1)));
  if (random_.chance(0.05)) hand_over_element();
  for (Client& client : std::span(clients_).subspan(2)) {
    if (!sends || client.unanswered > 0 || !random_.chance(0.2)) continue;
    for (int left = random_.chance(0.3) ? kDepth : 1; left > 0; --left) send_request(client);
  }
}

bool ExactWorkload::is_idle() const {
  return std::ranges::all_of(clients_, [](const Client& client) { return client.unanswered == 0; });
}

void ExactWorkload::subscribe() {
  const uint64_t client = 3'000'000 + ++channel_;
  is_connected_ = true;
  cluster_.enter(node_).submit({.client = client, .commands = {{"SUBSCRIBE", std::to_string(channel_)}}},
                               [this](const SimulatedReply& reply) { is_subscribed_ = !reply.failed(); });
  node_.process->listen(client, [this](const SimulatedReply& message) {
    if (message.connection_lost) {
      is_connected_ = is_subscribed_ = false;
      return awaited_messages_.clear();
    }
    findings_.expect(awaited_messages_.erase(array_elements(message.bytes).at(2)) == 1, "a message comes once",
                     message.bytes);
  });
}

void ExactWorkload::publish(Client& client, const std::string& key) {
  if (!is_subscribed_) return;
  const std::string message = *awaited_messages_.insert(key + ' ' + client.count(key, 1)).first;
  const std::string script = "redis.call('publish', ARGV[1], ARGV[2]) return redis.call('incr', KEYS[1])";
  expect(client, {{"EVAL", script, "1", key, std::to_string(channel_), message}}, client.counted(key, 0));
}

void ExactWorkload::check_messages() {
  for (const std::string& message : awaited_messages_) findings_.expect(false, "a message arrives", message);
}

void ExactWorkload::hand_over_element() {
  Client& producer = clients_[1];
  if (producer.counts["jobs"] < clients_[0].counts["jobs"])
    expect(producer, {{"RPUSH", "{0}jobs", producer.count("jobs", 1)}}, ":1\r\n");
}

void ExactWorkload::send_request(Client& client) {
  const std::string name = std::to_string(&client - clients_.data());
  const std::string a = '{' + std::to_string(random_.below(4)) + "}a" + name;
  const std::string b = '{' + std::to_string(random_.below(4)) + "}b" + name;
  const auto value_of = [&](const std::string& key) {
    return client.counts[key] == 0 ? "$-1\r\n" : bulk_reply(client.count(key, 0));
  };
  const std::string large(200, 'x');
  switch (random_.below(11)) {
    case 0:
      return expect(client, {{"GET", a}}, value_of(a));
    case 1:
      return expect(client, {{"MGET", a, b}}, "*2\r\n" + value_of(a) + value_of(b));
    case 2:
      if (random_.chance(0.2) && watches_) expect(client, {{"WATCH", a, b}}, "+OK\r\n");
      return expect(client, {{"INCR", a}, {"INCR", b}}, client.counted(a, 1) + client.counted(b, 1));
    case 3:  // only the second shard writes
      return expect(client, {{"EVAL", "return redis.call('incr', KEYS[2])", "2", a, b}}, client.counted(b, 1));
    case 4:  // it finds out while it runs that it needs a transaction
      return expect(client, {{"EVAL", "return redis.call('incr', ARGV[1])", "1", a, b + a}}, client.counted(b + a, 1));
    case 5:
      expect(client, {{"SETNX", a + "large", large}}, client.counts[a + "large"]++ == 0 ? ":1\r\n" : ":0\r\n");
      return expect(client, {{"GET", a + "large"}}, bulk_reply(large));
    case 6:
      return send_queue_request(client, a, b);
    case 7: {
      const CommandWords once{"CONSISTENCY", "STRONG", "ONCE", std::to_string(++tokens_), "INCR", a};
      expect(client, {once}, client.counted(a, 1));
      if (random_.chance(0.1)) expect(client, {once}, client.counted(a, 0));
      return;
    }
    case 8:
      return publish(client, a);
    default:
      return expect(client, {{"INCR", a}}, client.counted(a, 1));
  }
}

void ExactWorkload::send_queue_request(Client& client, const std::string& a, const std::string& b) {
  if (random_.chance(0.5)) {
    const std::string element = client.count("element", 1);
    expect(client, {{"LPOP", a + "list"}}, "$-1\r\n");
    expect(client, {{"RPUSH", a + "list", element}}, ":1\r\n");
    expect(client, {{"LMOVE", a + "list", b + "list", "LEFT", "LEFT"}}, bulk_reply(element));
    return expect(client, {{"LPOP", b + "list"}}, bulk_reply(element));
  }
  const std::string stream = a + "stream";
  const std::string id = client.count(stream, 1) + "-0";
  if (id == "1-0") expect(client, {{"XGROUP", "CREATE", stream, "g", "0", "MKSTREAM"}}, "+OK\r\n");
  expect(client, {{"XADD", stream, id, "f", "v"}}, bulk_reply(id));
  expect(client, {{"XREADGROUP", "GROUP", "g", "c", "STREAMS", stream, ">"}},
         "*1\r\n*2\r\n" + bulk_reply(stream) + "*1\r\n*2\r\n" + bulk_reply(id) + "*2\r\n$1\r\nf\r\n$1\r\nv\r\n");
}

void ExactWorkload::expect(Client& client, std::vector<CommandWords> commands, std::string reply) {
  constexpr uint64_t kFirstClient = 2'000'000;
  ++client.unanswered;
  auto check = [this, &client, sent = describe_commands(commands),
                right = std::move(reply)](const SimulatedReply& got) {
    --client.unanswered;
    ++answered_;
    findings_.expect(got.bytes == right, "a surviving node gives the true reply",
                     sent + " got " + got.bytes + "instead of " + right);
  };
  cluster_.enter(node_).submit(
      {.client = kFirstClient + static_cast<uint64_t>(&client - clients_.data()), .commands = std::move(commands)},
      std::move(check));
}

}  // namespace capstan
