#include "server/execution/replies/reply_bound.h"

#include "base/hash.h"
#include "server/execution/task.h"
#include "server/shard/shard.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// SRANDMEMBER and the like may repeat an element any number of times.
bool replies_from_its_keys(const Task& task) {
  if (!task.as<OwnedArguments>() || task.spans) return false;
  const CommandSpec& spec = *task.spec;
  return (spec.flags & kReadonly) != 0 && !spec.is(kInvokesScript | kSpansKeyspace | kReadsPatterns) &&
         spec.tips != "nondeterministic_output";
}

std::optional<uint64_t> key_bytes(lmdb_store::Keyspace& keyspace, Database database, std::string_view key) try {
  const uint64_t hash = hash64(key);
  if (keyspace.rows().needs_fetch(database, key, hash)) return std::nullopt;
  const lmdb_store::TableRow* const row = keyspace.rows().find(database, key, hash).row;
  if (row == nullptr) return 0;
  uint64_t bytes_to_read = 0;
  const lmdb_store::KeySize size = keyspace.reader().size_of(*row, bytes_to_read);
  return size.complete ? std::optional(size.bytes) : std::nullopt;
} catch (const lmdb_store::DamagedData&) {
  return std::nullopt;
}

}  // namespace

// Each further argument may ask for the same data again, as in HMGET.
uint64_t reply_bound(const Task& task, Shard& shard) {
  if (!replies_from_its_keys(task)) return UINT64_MAX;
  Call call{.spec = task.spec, .args = task.words(), .database = task.database};
  call.translate(shard.database_map(task.level()));
  uint64_t bytes = 0;
  size_t keys = 0;
  bool is_known = true;
  for_each_key(*task.spec, call.args, [&](size_t position) {
    const std::optional<uint64_t> size = key_bytes(shard.keyspace(), call.database, call.args[position]);
    is_known &= size.has_value();
    bytes += size.value_or(0);
    ++keys;
  });
  return is_known && keys != 0 ? bytes * (call.args.size() - keys) : UINT64_MAX;
}

}  // namespace capstan
