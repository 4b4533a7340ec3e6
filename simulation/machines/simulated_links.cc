#include "simulation/machines/simulated_links.h"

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
  return lane == cluster::Link::Lane::kUrgent ? &found->second.urgent : &found->second.ordered.tail();
}

void SimulatedLinks::append(std::string_view node, cluster::Lanes& messages) {
  const auto found = links_.find(node);
  if (found == links_.end()) return messages.clear();
  cluster::move_bytes(messages.urgent, found->second.urgent);
  found->second.ordered.take_all(messages.ordered);
}

void SimulatedLinks::flush() {
  for (auto& [node, link] : links_) send_lanes(node, link);
}

bool SimulatedLinks::send_now(std::string_view node, cluster::Lanes& messages) {
  if (const auto found = links_.find(node); found != links_.end() && found->second.is_shared) {
    send_lanes(node, found->second);
    send_lanes(node, messages);
  }
  messages.clear();
  return true;
}

void SimulatedLinks::send_lanes(std::string_view node, cluster::Lanes& messages) {
  resp::OutputBuffer ordered;
  messages.ordered.move_front(messages.ordered.size(), ordered);
  for (const resp::OutputBuffer* const lane : {&messages.urgent, &ordered}) {
    if (!lane->empty()) send_(node, lane->view());
  }
  messages.clear();
}

}  // namespace capstan
