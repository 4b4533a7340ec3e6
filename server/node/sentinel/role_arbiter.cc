#include "server/node/sentinel/role_arbiter.h"

#include <algorithm>

#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/sentinel/client_address.h"
#include "server/node/worker/worker.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

// The connections of one client get ready at different times, by several round trips if the nodes are far apart.
constexpr int64_t kShortestWindowMs = 250;
constexpr int64_t kLongestWindowMs = 1000;
constexpr int64_t kRoundTripsPerWindow = 6;
constexpr int64_t kRoleTimeoutMs = 1500;    // valkey-glide gives up after 2500
constexpr size_t kMaxRoleQuestions = 1024;  // per node

template <typename Questions>
auto oldest_of_host(Questions& questions, std::string_view host) {
  return std::find_if(questions.begin(), questions.end(),
                      [host](const auto& question) { return host.empty() || question.client_host == host; });
}

}  // namespace

void RoleArbiter::choose(const std::string& client_host, const Done& done) {
  PeerRequests& requests = worker_.requests();
  if (requests.count(kRoleMessage) >= kMaxRoleQuestions) return done(ReportedRole::kOwn);
  const auto report = [done](const PeerRequest& request) {
    done(request.answers.empty() ? ReportedRole::kOwn
                                 : static_cast<ReportedRole>(std::stoi(request.answers.begin()->second)));
  };
  const std::string leader(worker_.executor().shards().current_leader(kSentinelShard));
  const uint64_t id =
      requests.add({kRoleMessage, worker_.monotonic_now_ms() + kRoleTimeoutMs, report, {}, {leader}}).id;
  if (leader == worker_.settings().cluster->me) return add_question(leader, id, client_host);
  if (!send(leader, "ask", id, client_host)) requests.finish(id);
}

Result<> RoleArbiter::receive(const std::string& node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const std::string_view verb = in.next();
  const auto id = in.number<uint64_t>();
  if (verb == "ask") {
    const std::string client_host(in.next());
    if (!client_host.empty() && in.ok()) {
      add_question(node, id, client_host);
      return {};
    }
  } else if (const auto role = in.number<unsigned>();
             verb == "answer" && in.ok() && role <= static_cast<unsigned>(ReportedRole::kSolePrimary)) {
    worker_.requests().take_answer(kRoleMessage, id, node, std::to_string(role));
    return {};
  }
  return Error{ErrorCode::kInvalid, "a malformed message about a client's role"};
}

void RoleArbiter::add_question(const std::string& node, uint64_t id, const std::string& client_host) {
  std::deque<Question>& queue = questions_[node];
  if (queue.size() >= kMaxRoleQuestions) return;  // the request times out
  queue.push_back({id, client_host, worker_.monotonic_now_ms() + window_ms()});
  const std::vector<std::string> asked = nodes_asked_by(client_host);
  if (includes_every_node(asked)) answer_oldest(asked, client_host, ReportedRole::kSolePrimary);
}

void RoleArbiter::poll() {
  if (questions_.empty()) return;
  const int64_t now_ms = worker_.monotonic_now_ms();
  const auto is_due = [now_ms](const auto& entry) { return entry.second.front().deadline_ms <= now_ms; };
  for (auto due = std::ranges::find_if(questions_, is_due); due != questions_.end();
       due = std::ranges::find_if(questions_, is_due)) {
    const std::string client_host = due->second.front().client_host;
    const std::vector<std::string> asked = nodes_asked_by(client_host);
    // One client may reach the nodes from different addresses.
    if (const std::vector<std::string> all = nodes_asked_by({}); asked.size() == 1 && includes_every_node(all)) {
      answer_oldest(all, {}, ReportedRole::kOwn);
    } else {
      answer_oldest(asked, client_host, asked.size() == 1 ? ReportedRole::kPrimary : ReportedRole::kOwn);
    }
  }
}

void RoleArbiter::answer_oldest(const std::vector<std::string>& nodes, std::string_view client_host,
                                ReportedRole role) {
  const std::string answer = std::to_string(static_cast<unsigned>(role));
  for (const std::string& node : nodes) {
    std::deque<Question>& queue = questions_.at(node);
    const auto question = oldest_of_host(queue, client_host);
    const uint64_t id = question->id;
    queue.erase(question);
    if (queue.empty()) questions_.erase(node);
    if (node == worker_.settings().cluster->me) {
      worker_.requests().take_answer(kRoleMessage, id, node, answer);
    } else {
      send(node, "answer", id, answer);
    }
  }
}

// In order of their names.
std::vector<std::string> RoleArbiter::nodes_asked_by(std::string_view client_host) const {
  std::vector<std::string> nodes;
  for (const auto& [node, queue] : questions_) {
    if (oldest_of_host(queue, client_host) != queue.end()) nodes.push_back(node);
  }
  return nodes;
}

// Nodes that are down do not count.
bool RoleArbiter::includes_every_node(const std::vector<std::string>& nodes) const {
  return std::ranges::all_of(worker_.settings().cluster->all, [&](const cluster::Node& node) {
    return node.removed || std::ranges::binary_search(nodes, node.name) || !is_reachable(worker_, node.name);
  });
}

int64_t RoleArbiter::window_ms() const {
  int64_t round_trip_us = 0;
  const auto known = worker_.node().members().snapshot();
  for (const auto& [name, member] : known->members) round_trip_us = std::max(round_trip_us, member.round_trip_us);
  return std::min(kShortestWindowMs + kRoundTripsPerWindow * round_trip_us / 1000, kLongestWindowMs);
}

bool RoleArbiter::send(std::string_view node, std::string_view verb, uint64_t id, std::string_view value) {
  if (!send_fields(worker_.executor().shards().to_node(node), kRoleMessage, "1", verb, id, value)) return false;
  worker_.wake();  // this iteration may have sent its messages already
  return true;
}

}  // namespace capstan
