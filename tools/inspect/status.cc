// capstan-inspect status: each shard as its data file and the journal together describe it.
#include <fmt/format.h>

#include <map>

#include "lmdb-store/backend/lmdb_environment.h"
#include "server/replication/raft/raft_journal.h"
#include "server/replication/raft/stored_group.h"
#include "server/replication/writers/writer_journal.h"
#include "tools/inspect/log_entry.h"

namespace capstan::inspect {
namespace {

struct ShardSummary {
  std::string file;
  lmdb_store::StoredState state;
  std::optional<StoredGroup> group;  // its term, vote and members are brought up to date from the journal
  uint64_t flushed_index = 0;
  uint64_t commit_index = 0;
  uint64_t last_index = 0;
  uint64_t last_term = 0;
  uint64_t weak_writes = 0;

  Result<> load(const std::string& directory);
  void replay(const lmdb_store::JournalEntry& stored);
  std::string node_of(consensus::PeerId peer) const;
  void print() const;
};

Result<> ShardSummary::load(const std::string& directory) try {
  const auto environment = lmdb_store::LmdbEnvironment::open(directory, {.read_only = true});
  if (!environment) return environment.error();
  const auto sizes = (*environment)->statistics();
  if (!sizes) return sizes.error();
  file = fmt::format(
      "{}, {} in use, {} flushed keys, {}", megabytes(sizes->file_bytes), megabytes(sizes->used_bytes),
      sizes->tables[static_cast<size_t>(lmdb_store::Table::kKeys)].entries,
      fmt::format("format {}{}", (*environment)->format(), (*environment)->has_checksums() ? "" : " (no checksums)"));
  const auto view = (*environment)->read();
  const Result<lmdb_store::StoredState> stored = view ? lmdb_store::read_state(**view) : view.error();
  if (!stored) return stored.error();
  state = *stored;
  flushed_index = last_index = state.applied[state.agreed.id];
  if (state.group.empty()) return {};
  const Result<StoredGroup> decoded = StoredGroup::decode(state.group);
  if (!decoded) return decoded.error();
  group = *decoded;
  flushed_index = commit_index = last_index = group->base.index;
  last_term = group->base.term;
  return {};
} catch (const lmdb_store::DamagedData& damage) {
  return damage.error();
}

void ShardSummary::replay(const lmdb_store::JournalEntry& stored) {
  if (stored.position < state.position) return;
  Decoder in(stored.payload);
  weak_writes += stored.type == kWriterRecordEntry;
  if (stored.type == kCommitEntry) commit_index = std::max(commit_index, in.varint());
  if (stored.type == kHardStateEntry && group) {
    const consensus::HardState read{in.u64(), in.u64()};
    if (read.term >= group->hard_state.term) group->hard_state = read;
  }
  const std::optional<LogEntry> entry = parse_log_entry(stored, last_index);
  if (!entry || (group && entry->index <= flushed_index)) return;
  last_index = entry->index;
  last_term = entry->term;
  if (entry->configuration.empty() || !group) return;
  if (const auto members = consensus::Configuration::decode(entry->configuration)) group->base.configuration = *members;
}

std::string ShardSummary::node_of(consensus::PeerId peer) const {
  for (const consensus::Member& member : group->base.configuration.members()) {
    if (member.id == peer) return member.node;
  }
  return peer == consensus::kNoPeer ? "nobody" : fmt::format("member {:016x}", peer);
}

void ShardSummary::print() const {
  const auto line = [](std::string_view name, const std::string& text) { fmt::print("  {:13}{}\n", name, text); };
  line("data file", file);
  if (state.rebuild != lmdb_store::Rebuild::kNone) line("incomplete", "a state transfer has not finished");
  for (const lmdb_store::SortKeyRange& range : state.lost.ranges()) {
    const Slot first = lmdb_store::sort_key_slot(range.first), last = lmdb_store::sort_key_slot(range.last);
    line("lost", fmt::format("{} in database {}, slot {}{}", range.first == range.last ? "one key" : "unknown keys",
                             lmdb_store::sort_key_database(range.first), first,
                             first == last ? "" : fmt::format(" to {}", last)));
  }
  if (!group) return line("log", fmt::format("last index {}, flushed {}; no Raft group", last_index, flushed_index));
  line("replica", fmt::format("{}; {}", node_of(group->self), members_text(group->base.configuration)));
  line("term", fmt::format("{}, voted for {}", group->hard_state.term, node_of(group->hard_state.voted_for)));
  line("log", fmt::format("last index {} (term {}), committed {}, flushed {}", last_index, last_term, commit_index,
                          flushed_index));
  line("weak writes", fmt::format("{} in the journal", weak_writes));
}

}  // namespace

bool show_status(const Arguments& arguments) {
  std::map<ShardId, ShardSummary> shards;
  bool sound = true;
  for (const ShardId shard : arguments.shards) {
    const Result<> loaded = shards[shard].load(arguments.shard_directory(shard));
    if (loaded) continue;
    sound = report(fmt::format("shard {}", shard), loaded.error());
    shards.erase(shard);
  }
  const Result<> read = read_journals(arguments.directory, [&](const lmdb_store::JournalEntry& entry) {
    if (const auto shard = shards.find(entry.shard); shard != shards.end()) shard->second.replay(entry);
    return Result<>();
  });
  for (const auto& [shard, summary] : shards) {
    fmt::print("shard {}\n", shard);
    summary.print();
    sound &= summary.state.lost.empty();
  }
  return (read || report("journal", read.error())) && sound;
}

}  // namespace capstan::inspect
