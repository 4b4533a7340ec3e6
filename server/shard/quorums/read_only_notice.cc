#include "server/shard/quorums/read_only_notice.h"

#include "server/backup/standby_store.h"
#include "server/process/log.h"
#include "server/shard/shard.h"

namespace capstan {

void ReadOnlyNotice::follow_replica() {
  if (!shard_.replica().is_complete()) return role_version_.reset();
  const uint64_t version = backup::applied_role_version(shard_.keyspace());
  if (std::exchange(role_version_, version) == version) return;
  const bool read_only = backup::applied_role(shard_.keyspace()) != backup::TargetState::Role::kPrimary;
  if (read_only == read_only_) return;
  set(read_only);
  for (NodeIndex node = links_.nodes.homes(); node < links_.nodes.size(); ++node) send(node);
}

void ReadOnlyNotice::send(NodeIndex node) const {
  lmdb_store::Keyspace& keyspace = shard_.keyspace();
  if (shard_.protocol_version() < kRelayProtocol || role_version_ != backup::applied_role_version(keyspace)) return;
  links_.send(node, kMessageKind, keyspace.meta().applied().agreed(), read_only_);
}

void ReadOnlyNotice::receive(WordReader& in) {
  const auto index = in.number<uint64_t>();
  const bool read_only = in.number<unsigned>() != 0;
  if (!in.ok() || index < heard_index_) return;
  heard_index_ = index;
  role_version_.reset();
  set(read_only);
}

// If the file cannot be written, the next notice tries again.
void ReadOnlyNotice::set(bool read_only) {
  const bool changed = std::exchange(read_only_, read_only) != read_only;
  if (!read_only) return marker_.clear();
  if (const Result<> stored = marker_.set(); !stored && changed)
    log_warning("shard " + std::to_string(links_.shard) +
                ": cannot note that it is read-only: " + stored.error().message);
}

}  // namespace capstan
