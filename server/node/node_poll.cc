#include "server/node/node_poll.h"

#include <utility>

#include "server/node/node.h"
#include "server/replication/peer_message.h"

namespace capstan {

// Ids differ between starts, so a late answer never matches a new request.
NodePoll::NodePoll(Worker& worker, Protocol protocol)
    : worker_(worker), protocol_(std::move(protocol)), last_id_(worker.host().random()) {}

bool NodePoll::can_ask() const {
  const Peers* const peers = worker_.node().peers();
  return peers != nullptr && peers->compatibility().version() >= protocol_.since;
}

void NodePoll::ask(std::string_view question, int64_t timeout_ms, Done done) {
  if (!can_ask()) return done({});
  const uint64_t id = ++last_id_;
  Request request{{}, worker_.monotonic_now_ms() + timeout_ms, {}, std::move(done)};
  for (const cluster::Node& node : worker_.settings().cluster->all) {
    if (!request.waiting_for.contains(node.name) && send(node.name, "ask", worker_.index(), id, question))
      request.waiting_for.insert(node.name);
  }
  if (request.waiting_for.empty()) return request.done({});
  requests_.emplace(id, std::move(request));
}

// Returns false if the node is not connected.
bool NodePoll::send(const std::string& node, std::string_view verb, unsigned worker, uint64_t id,
                    std::string_view body) {
  return send_fields(worker_.executor().shards().to_node(node), protocol_.name, "1", verb, worker, id, body);
}

Result<> NodePoll::receive(const std::string& node, std::span<const std::string_view> words) {
  const Error malformed{ErrorCode::kInvalid, "a malformed message about " + std::string(protocol_.name)};
  WordReader in(words.subspan(2));
  const std::string_view verb = in.next();
  const auto asker = in.number<unsigned>();
  const auto id = in.number<uint64_t>();
  const std::string_view body = in.next();
  if (!in.ok()) return malformed;
  if (verb == "ask") {
    const auto reply = [this, node, asker, id](std::string_view answer) { send(node, "answer", asker, id, answer); };
    return protocol_.answer(body, reply) ? Result<>() : malformed;
  }
  if (verb != "answer" || asker >= worker_.node().workers() || !protocol_.is_valid_answer(body)) return malformed;
  worker_.post(asker, [this, id, node, answer = std::string(body)](Worker& worker) {
    if (NodePoll* const poll = protocol_.poll_of(worker)) poll->take_answer(id, node, answer);
  });
  return {};
}

void NodePoll::take_answer(uint64_t id, const std::string& node, const std::string& answer) {
  const auto found = requests_.find(id);
  if (found == requests_.end() || found->second.waiting_for.erase(node) == 0) return;
  found->second.answers.emplace(node, answer);
  if (found->second.waiting_for.empty()) finish(id);
}

void NodePoll::tick() {
  const auto lost = [this](const std::string& node) {
    return worker_.executor().shards().to_node(node) == nullptr ||
           worker_.node().members().find(node).health == cluster::Health::kDead;
  };
  for (auto next = requests_.begin(); next != requests_.end();) {
    auto& [id, request] = *next++;
    std::erase_if(request.waiting_for, lost);
    if (request.waiting_for.empty() || worker_.monotonic_now_ms() >= request.deadline_ms) finish(id);
  }
}

void NodePoll::finish(uint64_t id) {
  const auto entry = requests_.extract(id);
  entry.mapped().done(entry.mapped().answers);
}

}  // namespace capstan
