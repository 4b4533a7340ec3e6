#include "server/admin/request_ids.h"

#include "server/commands/data/common/arguments.h"

namespace capstan {
namespace {

struct OldIdSearch final : CommandState {
  uint64_t position = 0;
  bool has_ended = false;
  std::vector<std::string> names;
};

// Of the applied state.
bool is_id_older(Evaluation& evaluation, std::string_view name, int64_t seconds) {
  KeyState key;
  if (!evaluation.keyspace().reader().state_of(kSessionDatabase, name, key)) return false;
  const ElementState* const reply = key.find(ElementKind::kString);
  return reply != nullptr && (evaluation.now_ms() - reply->versions[0].hlc.ms()) / 1000 >= seconds;
}

}  // namespace

// Keys are in the order of their hashes, so the first ones are a sample.
uint64_t request_id_bytes(lmdb_store::Keyspace& keyspace) try {
  constexpr size_t kSampleKeys = 128;
  const uint64_t keys = keyspace.slots().keys(kSessionDatabase);
  std::vector<lmdb_store::ScannedKey> sample;
  uint64_t next = 0;
  if (keys > 0) keyspace.scanner().scan(kSessionDatabase, 0, kSampleKeys, lmdb_store::kEverything, sample, next);
  while (sample.empty() && next != 0)
    keyspace.scanner().scan(kSessionDatabase, next, kSampleKeys, lmdb_store::kEverything, sample, next);
  if (sample.empty()) return 0;
  Evaluation reader(keyspace);
  reader.begin(false, 0, {{}, {}, keyspace.meta().applied()});
  reader.rows().read_at_once(true);
  uint64_t bytes = 0;
  for (const lmdb_store::ScannedKey& key : sample) {
    uint64_t length = 0;
    reader.strings().size(KeyRef(kSessionDatabase, key.name), length);
    bytes += key.name.size() + length;
  }
  return bytes * keys / sample.size();
} catch (const lmdb_store::DamagedData&) {
  return 0;  // INFO reports the damage in other fields
}

Outcome capstan_forgetids(Call& call) {
  constexpr size_t kSliceKeys = 1000;
  constexpr size_t kMaxDeletedKeys = 10'000;
  const std::optional<int64_t> seconds = integer_argument(call, 2);
  if (!seconds) return Outcome::kDone;
  if (*seconds < 0) return reply_error(call, "ERR the age must not be negative");
  Evaluation& evaluation = call.eval();
  if (!evaluation.log().agreed() || call.state == nullptr)
    return reply_error(call, "ERR CAPSTAN FORGETIDS needs the level STRONG");
  if (call.once != nullptr) return reply_error(call, "ERR CAPSTAN FORGETIDS takes no ID");
  if (!*call.state) *call.state = std::make_unique<OldIdSearch>();
  auto& search = static_cast<OldIdSearch&>(**call.state);
  if (!search.has_ended) {
    std::vector<lmdb_store::ScannedKey> found;
    evaluation.keyspace().scanner().scan(kSessionDatabase, search.position, kSliceKeys, lmdb_store::kEverything, found,
                                         search.position);
    for (lmdb_store::ScannedKey& key : found) {
      if (is_id_older(evaluation, key.name, *seconds)) search.names.push_back(std::move(key.name));
    }
    search.has_ended = search.position == 0 || search.names.size() >= kMaxDeletedKeys;
    return Outcome::kAgain;
  }
  int64_t deleted = 0;
  for (const std::string& name : search.names) {
    // It may have been used again during the search.
    if (evaluation.dependencies().peek_pending(kSessionDatabase, name) != nullptr ||
        !is_id_older(evaluation, name, *seconds))
      continue;
    evaluation.effects().remove(kSessionDatabase, evaluation.keep(name));
    ++deleted;
  }
  call.reply().integer(deleted);
  return Outcome::kDone;
}

}  // namespace capstan
