#include "server/shard/quorums/fallback_notice.h"

#include "server/feed/standby_store.h"
#include "server/process/log.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/shard.h"

namespace capstan {

FallbackNotice::ReplicaVersion FallbackNotice::replica_version() const {
  return {backup::applied_role_version(shard_.keyspace()), shard_.records().evaluation().numbers().find(false)};
}

void FallbackNotice::follow_replica() {
  if (!shard_.replica().is_complete()) return followed_.reset();
  const ReplicaVersion version = replica_version();
  if (std::exchange(followed_, version) == version) return;
  set_read_only(backup::applied_role(shard_.keyspace()) != backup::TargetState::Role::kPrimary);
  databases_ = version.databases;
  map_file_.store(std::nullopt);  // only a fallback node keeps it current
  for (NodeIndex node = links_.nodes.homes(); node < links_.nodes.size(); ++node) send(node);
}

void FallbackNotice::send(NodeIndex node) const {
  if (followed_ != replica_version()) return;
  const std::string map = databases_ ? databases_->text() : "";
  links_.send(node, kMessageKind, shard_.keyspace().meta().applied().agreed(), read_only_, std::string_view(map));
}

void FallbackNotice::receive(WordReader& in) {
  const auto index = in.number<uint64_t>();
  const bool read_only = in.number<unsigned>() != 0;
  const std::optional<DatabaseMap> map = DatabaseMap::parse(in.next());
  if (!in.ok() || index < heard_index_) return;
  heard_index_ = index;
  followed_.reset();
  set_read_only(read_only);
  if (map) map_file_.store(databases_ = map);
}

void FallbackNotice::ask_if_unknown(int64_t now_ms) {
  constexpr int64_t kIntervalMs = 50;
  if (databases() || now_ms < next_question_ms_) return;
  next_question_ms_ = now_ms + kIntervalMs;
  for (NodeIndex node = 0; node < links_.nodes.homes(); ++node) {
    if (links_.nodes.connected(node)) links_.send(node, "ping");
  }
}

void FallbackNotice::expect_swap(uint64_t index) {
  if (links_.nodes.is_home(links_.nodes.self()) || index <= heard_index_) return;
  heard_index_ = index;
  map_file_.store(databases_ = std::nullopt);
}

// If the file cannot be written, the next notice tries again.
void FallbackNotice::set_read_only(bool read_only) {
  const bool changed = std::exchange(read_only_, read_only) != read_only;
  if (!read_only) return marker_.clear();
  if (const Result<> stored = marker_.set(); !stored && changed)
    log_warning("shard " + std::to_string(links_.shard) +
                ": cannot note that it is read-only: " + stored.error().message);
}

}  // namespace capstan
