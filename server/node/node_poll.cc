#include "server/node/node_poll.h"

#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/replication/peer_message.h"

namespace capstan {

void NodePoll::ask(Worker& worker, std::string_view question, int64_t timeout_ms,
                   const std::function<void(const Answers&)>& done) const {
  const bool is_understood = !capability || worker.node().active_protocol().supports(*capability);
  if (worker.node().peers() == nullptr || !is_understood) return done({});
  const auto drop_lost_nodes = [&worker](PeerRequest& request) {
    std::erase_if(request.awaited, [&](const std::string& node) {
      return worker.executor().shards().to_node(node) == nullptr ||
             worker.node().members().find(node).health == cluster::Health::kDead;
    });
    return !request.awaited.empty();
  };
  const auto report = [done](const PeerRequest& request) { done(request.answers); };
  PeerRequest& request = worker.requests().add({name, worker.monotonic_now_ms() + timeout_ms, report, drop_lost_nodes});
  for (const cluster::Node& node : worker.settings().cluster->all) {
    if (request.awaited.contains(node.name)) continue;
    resp::OutputBuffer* const out = worker.executor().shards().to_node(node.name);
    if (send_fields(out, name, "1", "ask", worker.index(), request.id, question)) request.awaited.insert(node.name);
  }
  if (request.awaited.empty()) worker.requests().finish(request.id);
}

Result<> NodePoll::receive(Worker& first, const std::string& node, std::span<const std::string_view> words,
                           const Answerer& answer) const {
  const Error malformed{ErrorCode::kInvalid, "a malformed message about " + std::string(name)};
  WordReader in(words.subspan(2));
  const std::string_view verb = in.next();
  const auto asker = in.number<unsigned>();
  const auto id = in.number<uint64_t>();
  const std::string_view body = in.next();
  if (!in.ok()) return malformed;
  if (verb == "ask") {
    const auto reply = [&first, type = name, node, asker, id](std::string_view bytes) {
      send_fields(first.executor().shards().to_node(node), type, "1", "answer", asker, id, bytes);
    };
    return answer(body, reply) ? Result<>() : malformed;
  }
  if (verb != "answer" || asker >= first.node().workers() || !is_valid_answer(body)) return malformed;
  first.post(asker, [type = name, id, node, bytes = std::string(body)](Worker& worker) {
    worker.requests().take_answer(type, id, node, bytes);
  });
  return {};
}

}  // namespace capstan
