#include "server/shard/resharding/copy_reader.h"

#include <algorithm>
#include <set>

#include "formats/feed/database_marks.h"
#include "formats/feed/load_marks.h"
#include "formats/feed/part_marks.h"
#include "formats/feed/transfer_marks.h"
#include "formats/protocol/error_table.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/rows/row_key.h"
#include "server/feed/change_import.h"
#include "server/shard/old_data.h"

namespace capstan {
namespace {

using backup::Change;

uint64_t estimated_key_bytes(lmdb_store::Keyspace& keyspace, Database database, std::string_view name) {
  constexpr uint64_t kSampleBytes = 4096;
  constexpr uint64_t kBytesPerElement = 16;  // its version and its place in a page
  const lmdb_store::TableRow* const row = keyspace.rows().find(database, name, hash64(name), true).row;
  if (row == nullptr) return 0;
  lmdb_store::CollectionForm form;
  if (!parse_collection_form(row->payload(), form) || !form.large) {
    uint64_t budget = 0;
    return keyspace.reader().size_of(*row, budget).bytes;
  }
  KeyState sample;
  std::optional<std::string_view> behind;
  keyspace.reader().part_of(database, name, behind, kSampleBytes, sample);
  uint64_t bytes = 0;
  for (const ElementState& element : sample.elements())
    bytes += kBytesPerElement + element.id.size() + (element.versions.empty() ? 0 : element.versions[0].value.size());
  return bytes * form.count / std::max<size_t>(sample.elements().size(), 1);
}

// Selects from the source's changes what the target needs.
class BatchBuilder {
 public:
  BatchBuilder(const TransferRequest& request, lmdb_store::Keyspace& keyspace, CopyBatch& batch)
      : request_(request), keyspace_(keyspace), batch_(batch) {}

  // Returns false if the target cannot take them.
  bool add_changes(std::string_view changes) {
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      // The target of a merge cannot clear only a part of a database.
      if (request_.merges && change.type == Change::Type::kClear && change.database < kUserDatabases) return false;
      if (change.database == kScriptDatabase && change.key.starts_with(backup::kSessionMarkPrefix)) {
        add_session(change.key.substr(backup::kSessionMarkPrefix.size()));
      } else if (is_needed(change)) {
        change.encode(batch_.changes);
      }
    }
    return true;
  }

  // Returns the next scan position, or nullopt at the end.
  std::optional<uint64_t> add_some_sessions(uint64_t position) {
    constexpr size_t kClientsPerScan = 16;  // a reply may have a MiB
    constexpr size_t kBatchBytes = 128 << 10;
    std::vector<lmdb_store::ScannedKey> clients;
    do {
      clients.clear();
      keyspace_.scanner().scan(kSessionDatabase, position, kClientsPerScan, lmdb_store::kEverything, clients, position);
      for (const lmdb_store::ScannedKey& client : clients) add_session(client.name);
    } while (position != 0 && session_bytes_ < kBatchBytes);
    return position != 0 ? std::optional(position) : std::nullopt;
  }

 private:
  // A bulk write's chunks arrive as changes of its key. The target of a merge has the same functions, and keeps its
  // own scripts.
  bool is_needed(const Change& change) const {
    if (change.database == kBulkDatabase) return false;
    if (!backup::holds_code(change.database)) return change.affects(request_.slots);
    const bool is_mark = backup::is_part_mark(change) || backup::is_database_mark(change) ||
                         backup::is_transfer_mark(change) || backup::is_mark(change, backup::kStartOfLoad) ||
                         backup::is_mark(change, backup::kEndOfLoad);
    return !is_mark && (!request_.merges || (change.database == kScriptDatabase && !change.body.empty()));
  }

  // The reply may be newer than the feed's position. That is harmless, because serials only rise.
  void add_session(std::string_view client) {
    KeyState key;
    if (!clients_.emplace(client).second || !keyspace_.reader().state_of(kSessionDatabase, client, key)) return;
    const ElementState* const text = key.find(ElementKind::kString);
    if (text == nullptr) return;
    batch_.sessions.emplace_back(client, text->versions[0].value);
    session_bytes_ += client.size() + text->versions[0].value.size();
  }

  const TransferRequest& request_;
  lmdb_store::Keyspace& keyspace_;
  CopyBatch& batch_;
  std::set<std::string, std::less<>> clients_;
  size_t session_bytes_ = 0;
};

constexpr size_t kMeasuredKeysPerStep = 4096;

KeyPosition first_position_with_keys(const TransferRequest& request, const lmdb_store::Keyspace& keyspace) {
  KeyPosition at = KeyPosition::of(request.position);
  while (at.database < kUserDatabases && keyspace.slots().keys(at.database) == 0) at = {++at.database};
  return at;
}

}  // namespace

lmdb_store::WantedRows plan_transfer_step(const TransferRequest& request, lmdb_store::Keyspace& keyspace,
                                          backup::ChangeFeed& feed) {
  using Step = TransferRequest::Step;
  if (request.step == Step::kRead) return feed.plan_read(request.cursor.feed, request.slots);
  if (request.step == Step::kApply) return backup::plan_import(request.batch.changes, keyspace);
  const KeyPosition at = first_position_with_keys(request, keyspace);
  if (request.step == Step::kErase) return backup::plan_erasure(at.database, request.slots, at.scan, keyspace);
  if (request.step != Step::kMeasure) return {};
  return read_ahead_scan(keyspace, at.database, std::max(at.scan, lmdb_store::slot_position(request.owned.first)),
                         {.keys = kMeasuredKeysPerStep, .elements = 256});
}

void measure_some_keys(const TransferRequest& request, lmdb_store::Keyspace& keyspace, TransferReply& reply) {
  constexpr uint64_t kBytesPerRow = 24;
  const SlotRange slots = request.owned;
  KeyPosition at = first_position_with_keys(request, keyspace);
  if (at.database >= kUserDatabases) return;
  std::vector<lmdb_store::ScannedKey> keys;
  keyspace.scanner().scan(at.database, std::max(at.scan, lmdb_store::slot_position(slots.first)), kMeasuredKeysPerStep,
                          lmdb_store::kEverything, keys, at.scan);
  for (const lmdb_store::ScannedKey& key : keys) {
    const Slot slot = slot_of(key.name);
    if (reply.sizes.empty() || reply.sizes.back().first != slot) reply.sizes.emplace_back(slot, 0);
    reply.sizes.back().second += key.value_bytes != 0 ? kBytesPerRow + key.name.size() + key.value_bytes
                                                      : estimated_key_bytes(keyspace, at.database, key.name);
  }
  if (at.scan == 0 || at.scan >= lmdb_store::slot_position(slots.end)) at = {++at.database};
  reply.position = at.encoded();
}

void read_batch(const TransferRequest& request, lmdb_store::Keyspace& keyspace, backup::ChangeFeed& feed,
                int64_t now_ms, TransferReply& reply) {
  const Result<backup::Frame> frame = feed.read_for_transfer(request.cursor.feed, request.slots, now_ms);
  if (!frame) {
    const std::string& error = frame.error().message;
    const ErrorClass::Cause cause = classify_error(error).cause;
    const bool passes = cause == ErrorClass::Cause::kInterrupted || cause == ErrorClass::Cause::kLoading;
    reply.status = passes ? TransferReply::Status::kBusy : TransferReply::Status::kSpoiled;
    reply.obstacle = error;
    return;
  }
  BatchBuilder builder(request, keyspace, reply.batch);
  Decoder in(frame->transactions);
  for (backup::Transaction transaction; transaction.decode(in);) {
    if (builder.add_changes(transaction.changes)) continue;
    reply.status = TransferReply::Status::kSpoiled;
    reply.obstacle = "a database of the source was flushed";
    return;
  }
  builder.add_changes(frame->snapshot);
  reply.batch.generation = data_generation(keyspace);
  reply.cursor = {frame->next, request.cursor.sessions};
  if (reply.cursor.sessions) reply.cursor.sessions = builder.add_some_sessions(*reply.cursor.sessions);
  reply.time_ms = frame->time_ms;
  reply.caught_up = frame->caught_up;
  const backup::TransferState applied = backup::applied_transfer_state(keyspace);
  reply.is_final = frame->caught_up && reply.cursor.has_all_keys() && applied.id == request.id &&
                   applied.stage == backup::TransferState::Stage::kReleased;
}

}  // namespace capstan
