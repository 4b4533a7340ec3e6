#include "server/testing/simulation/machines/simulated_links.h"

#include "cluster/membership/version_negotiation.h"

namespace capstan {

void SimulatedLinks::connect(const std::string& node) {
  links_.try_emplace(node);
  callbacks_.up(node);
}

void SimulatedLinks::disconnect(const std::string& node) {
  if (links_.erase(node) != 0) callbacks_.down(node);
}

void SimulatedLinks::receive(const std::string& node, Words words) {
  if (words[0] == cluster::kVersionMessage) links_.at(node).greeted = true;
  // PeerGate drops a version that comes before the verdict. Another one follows.
  if (words.size() == 3 && words[1] == "verdict") links_.at(node).greeted = false;
  callbacks_.message(node, words);
}

cluster::GuestReply SimulatedLinks::answer_guest(const std::string& guest,
                                                 const std::vector<std::string>& request) const {
  std::vector<std::string> reply =
      callbacks_.guest({guest, guest}, std::vector<std::string_view>(request.begin(), request.end()));
  if (reply.empty()) return Error{ErrorCode::kIo, "the connection was closed"};
  return reply;
}

void SimulatedLinks::add_peer(const cluster::Node& node) {
  if (nodes_.find(node.name) == nullptr) nodes_.all.push_back(node);
}

void SimulatedLinks::remove_peer(std::string_view name) {
  const std::string removed(name);
  std::erase_if(nodes_.all, [&removed](const cluster::Node& node) { return node.name == removed; });
  disconnect(removed);
}

resp::OutputBuffer* SimulatedLinks::begin(std::string_view node, cluster::Link::Lane lane) {
  const auto found = links_.find(node);
  if (found == links_.end()) return nullptr;
  return lane == cluster::Link::Lane::kUrgent ? &found->second.urgent : &found->second.ordered;
}

void SimulatedLinks::flush() {
  for (auto& [node, link] : links_) {
    for (resp::OutputBuffer* const lane : {&link.urgent, &link.ordered}) {
      if (lane->empty()) continue;
      send_(node, lane->view());
      lane->clear();
    }
  }
}

}  // namespace capstan
