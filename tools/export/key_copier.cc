#include "tools/export/key_copier.h"

#include "base/clock.h"
#include "base/hash.h"
#include "formats/feed/bulk_fields.h"
#include "lmdb-store/rows/row_key.h"

namespace capstan::tools {

using backup::Change;
using backup::ElementImage;

namespace {

// kFunctionDatabase comes first, because it has the DatabaseMap.
Database database_after(Database database) {
  if (database == kFunctionDatabase) return 0;
  if (database == kBulkDatabase) return kDatabases;
  return database + 1 == kUserDatabases ? kBulkDatabase : static_cast<Database>(database + 1);
}

// Less: the key has been copied. Equal: a part of it has.
std::strong_ordering compare_with_copy(const Change& change, const backup::SnapshotPosition& at) {
  if (at.database == kFunctionDatabase) return std::strong_ordering::greater;
  if (change.database != at.database) return change.database <=> at.database;
  const uint64_t scan =
      lmdb_store::scan_position(lmdb_store::sort_key(change.database, slot_of(change.key), hash64(change.key)));
  if (scan != at.scan) return scan <=> at.scan;
  return at.inside_key ? change.key <=> std::string_view(at.key) : std::strong_ordering::greater;
}

// Lists and streams are cheap to write only in order.
std::string without_later_elements(std::string_view body, std::string_view last_id) {
  std::string rest;
  for_each_encoded<ElementImage>(body, [&](const ElementImage& element) {
    if (!ordered_by_id(element.kind) || element.id <= last_id) element.encode(rest);
  });
  return rest;
}

}  // namespace

size_t ChangedKeys::bit_of(const Change& change) const { return (hash64(change.key) + change.database) % bits_.size(); }

// An earlier run may have kept the first part of the key.
KeyCopier::KeyCopier(ExportPosition& position, ChangedKeys* changed)
    : position_(position), at_(position.copy), changed_(changed) {
  if (position.is_fallback) at_.inside_key = false;
}

ShardId KeyCopier::shard() const {
  if (at_.database == kFunctionDatabase) return 0;
  return position_.table.shard_of(static_cast<Slot>(at_.scan / lmdb_store::slot_position(1) % kSlots));
}

double KeyCopier::fraction_of_database() const {
  return static_cast<double>(at_.scan) / static_cast<double>(lmdb_store::slot_position(kSlots));
}

void KeyCopier::add_change(Change change, ChangeBatch& batch) {
  if (changed_ != nullptr) changed_->add(change);
  if (keeps_key_ && std::is_eq(compare_with_copy(change, at_))) at_.inside_key = false;  // the key starts again
  const std::strong_ordering order = compare_with_copy(change, at_);
  const bool deletes = change.type == Change::Type::kReplace && change.body.empty();
  if (std::is_gt(order) && !(deletes && position_.is_fallback)) return;
  if (std::is_eq(order) && change.has_elements())
    change.body = batch.own(without_later_elements(change.body, at_.element));
  batch.add(change, {});
}

// The target has been expiring keys by itself.
bool KeyCopier::can_keep(const Change& change) const {
  constexpr int64_t kMarginMs = 120'000;
  return changed_ != nullptr && !changed_->may_contain(change) &&
         (change.expire_at_ms == kNeverExpires || change.expire_at_ms > wall_ms() + kMarginMs);
}

uint64_t KeyCopier::add_piece(backup::Frame frame, ChangeBatch& batch) {
  uint64_t keys = 0;
  std::optional<backup::SnapshotPosition>& next = frame.next.snapshot;
  for_each_encoded<Change>(batch.own(std::move(frame.snapshot)), [&](const Change& change) {
    if (change.database != at_.database) return;
    if (change.database == kBulkDatabase) return note_bulk_write(change, {}, position_);
    if (change.database == kFunctionDatabase) return batch.add(change, {});
    if (change.type == Change::Type::kReplace) {
      keeps_key_ = can_keep(change);
      Decoder body(change.body);
      ElementImage first;
      is_document_ = first.decode(body) && first.kind == ElementKind::kJson;
      if (is_document_ && next && next->scan != at_.scan && std::is_eq(compare_with_copy(change, *next))) {
        next->inside_key = false;  // the batch can end here, and the document begins the next piece
        return;
      }
      ++keys;
    }
    keeps_key_ ? batch.add_kept(change) : batch.add(change, {});
  });
  advance(next);
  return keys;
}

// At the end of its slots, a shard goes on with its next database. The copy goes on with the next shard instead.
void KeyCopier::advance(const std::optional<backup::SnapshotPosition>& next) {
  const unsigned end = at_.database == kFunctionDatabase ? kSlots : position_.table.slots_of(shard()).end;
  if (next && next->database == at_.database && next->scan < lmdb_store::slot_position(end)) {
    at_ = *next;
  } else if (end < kSlots) {
    at_ = {at_.database, lmdb_store::slot_position(end)};
  } else {
    at_ = {database_after(at_.database)};
  }
}

void note_bulk_write(const Change& change, SlotRange slots, ExportPosition& position) {
  if (change.type == Change::Type::kClear)
    std::erase_if(position.bulk_writes, [slots](const std::string& key) { return slots.contains(slot_of(key)); });
  if (change.type == Change::Type::kReplace) position.bulk_writes.erase(std::string(change.key));
  for_each_encoded<ElementImage>(change.body, [&](const ElementImage& field) {
    if (field.id == kBulkIntentField && !field.siblings.empty()) position.bulk_writes.emplace(change.key);
  });
}

}  // namespace capstan::tools
