#include "tools/commands/migration/weak_writes.h"

#include <algorithm>
#include <memory>

namespace capstan::tools {

WeakWrites::WeakWrites(ExportSource& source, const SlotTable& table) : table_(table) {
  for (const Json& row : source.connection.call_for_json({"CAPSTAN", "NODES"}))
    unreached_.insert(to_object(row).at("name").get<std::string>());
  source.connection.refresh_nodes();
  // Hints come first: one that is delivered meanwhile is then in a replica's clock.
  // A node counts as reached only if it answers both questions on one connection.
  std::vector<std::unique_ptr<ServerConnection>> servers;
  for (const ConnectionOptions& node : source.connection.nodes()) {
    try {
      auto server = std::make_unique<ServerConnection>(node);
      const std::string hints = server->info("quorum")["hints"];  // a single node lacks the field
      has_hints_ |= !hints.empty() && hints != "0";
      servers.push_back(std::move(server));
    } catch (const ConnectionError&) {
      continue;
    } catch (const ReplyError&) {
      continue;
    }
  }
  for (const auto& server : servers) ask(source, *server);
}

// A node without a replica passes the question on. After any error, the node counts as not reached.
void WeakWrites::ask(const ExportSource& source, ServerConnection& server) try {
  const backup::Transport transport = [&](const std::vector<std::string>& command) {
    return server.call(command).get<std::string>();
  };
  for (const ShardId shard : table_.ids()) {
    const Clock& clock = clocks_.emplace(shard, backup::FeedClient::replica_clock(transport, shard))->second;
    const auto fence = source.fence_indexes().find(shard);
    has_open_replica_ |= fence != source.fence_indexes().end() && clock.agreed() < fence->second;
  }
  for (const Json& row : server.call_for_rows({"CAPSTAN", "NODES"})) {
    if (row.at("myself") == 1) unreached_.erase(row.at("name").get<std::string>());
  }
} catch (const ConnectionError&) {
  return;
} catch (const ReplyError&) {
  return;
}

std::string WeakWrites::obstacle() const {
  if (!unreached_.empty()) return "the export cannot ask " + cell_text(unreached_) + " for weak writes";
  if (has_open_replica_) return "a replica has not applied the fence, and may still take weak writes";
  return has_hints_ ? "a node has weak writes that it has not yet handed to their replicas" : "";
}

bool WeakWrites::are_exported(const ExportPosition& position) const {
  for (const backup::FeedCut::Start& feed : position.feeds) {
    const auto is_unread = [&](const Dot& dot) { return !dot.log.agreed() && !feed.cursor.clock.covers(dot); };
    for (auto [each, end] = clocks_.equal_range(feed.shard); each != end; ++each) {
      if (std::any_of(each->second.begin(), each->second.end(), is_unread)) return false;
    }
  }
  return true;
}

}  // namespace capstan::tools
