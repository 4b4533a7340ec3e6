#include "simulation/connections/actor.h"

#include <utility>

#include "server/client/client_set.h"

namespace capstan {

Actor::Actor(uint64_t seed, uint64_t number, Scenario scenario, SimulatedCluster& cluster, Findings& findings)
    : random_(seed),
      number_(number),
      last_number_(number * 10'000'000 + random_.below(5'000'000)),
      cluster_(cluster),
      findings_(findings),
      fiber_([this, scenario] { play(scenario); }) {}

Actor::~Actor() {
  cancelled_ = true;
  if (!fiber_.ended()) fiber_.resume();
}

bool Actor::step(bool repeats) {
  repeats_ = repeats;
  if (!fiber_.ended() && cluster_.now() >= wake_at_ && (awaited_ == nullptr || awaited_->has_value())) fiber_.resume();
  return fiber_.ended();
}

void Actor::note_error(uint64_t client) {
  for (Client& each : clients_) each.had_error |= each.id == client;
}

void Actor::play(Scenario scenario) {
  while (repeats_ && !cancelled_) {
    round_began_ = cluster_.now();
    scenario(*this);
    for (const Client& client : clients_) {
      if (client.node.process) cluster_.enter(client.node).disconnect(client.id);
    }
    clients_.clear();
    futures_.clear();
    sleep(random_.between(1, 20));
  }
}

Actor::Client& Actor::connect(const SimulatedNode& node, ListenerKind port) {
  return clients_.emplace_back(Client{node, ++last_number_, port});
}

Actor::Future& Actor::send(Client& client, Commands commands, Consistency consistency) {
  Future& future = futures_.emplace_back();
  client.lost |= !client.node.process;
  if (client.lost) return future = SimulatedReply{"-CLUSTERDOWN there is no connection\r\n"};
  SimulatedProcess& process = cluster_.enter(client.node);
  process.submit({.client = client.id,
                  .consistency = std::move(consistency),
                  .commands = std::move(commands),
                  .database = client.database,
                  .port = client.port},
                 [&future](const SimulatedReply& reply) { future = reply; });
  process.listen(client.id, [&client](const SimulatedReply& message) {
    client.lost = message.connection_lost;
    CHECK(client.lost || client.subscribes || message.bytes.starts_with('>'), "a request is answered once");
    if (!client.lost) client.pushes.push_back(message.bytes);
  });
  return future;
}

SimulatedReply Actor::await(const Future& future) {
  awaited_ = &future;
  if (!future) fiber_.pause();
  awaited_ = nullptr;
  return future.value();
}

SimulatedReply Actor::call_once(const CommandWords& words, const Consistency& id, ListenerKind port) {
  for (;; sleep(2)) {
    SimulatedReply reply = call(connect(cluster_.any_node(random_), port), words, id);
    if (cancelled_ || !(reply.refused() || reply.uncertain() || reply.bytes.starts_with("-MOVED"))) return reply;
  }
}

Consistency Actor::new_id() {
  Consistency consistency;
  consistency.id = RequestId{name("client"), 1};
  return consistency;
}

void Actor::sleep(int64_t milliseconds) {
  wake_at_ = cluster_.now() + milliseconds * consensus::kMillisecond;
  if (!cancelled_) fiber_.pause();
}

void Actor::expect(bool holds, const std::string& promise, const std::string& details) {
  if (!cancelled_) findings_.expect(holds, promise, details);
}

}  // namespace capstan
