#include "tools/backup/snapshot_diff.h"

#include <stdexcept>

#include "base/hash.h"
#include "lmdb-store/rows/row_key.h"

namespace capstan::backup {
namespace {

struct SnapshotChange {
  Change change;
  std::string_view bytes;
  bool is_whole_key = false;
};

// A large collection is a kReplace that kUpdates follow, perhaps in later frames.
std::vector<SnapshotChange> snapshot_changes(const Frame& frame) {
  std::vector<SnapshotChange> found;
  std::string_view rest = frame.snapshot;
  Decoder in(rest);
  for (Change change; change.decode(in);) {
    const size_t size = rest.size() - in.remaining();
    if (change.type != Change::Type::kReplace && !found.empty()) found.back().is_whole_key = false;
    found.push_back({change, rest.substr(0, size), change.type == Change::Type::kReplace});
    rest.remove_prefix(size);
  }
  if (!in.ok()) throw std::runtime_error("the change feed is malformed");
  if (frame.next.snapshot && frame.next.snapshot->inside_key && !found.empty()) found.back().is_whole_key = false;
  return found;
}

}  // namespace

SnapshotDiff::KeyOrder SnapshotDiff::KeyOrder::of(const Change& change) {
  const uint64_t sort_key = lmdb_store::sort_key(change.database, slot_of(change.key), hash64(change.key));
  return {change.database, lmdb_store::scan_position(sort_key), std::string(change.key)};
}

SnapshotDiff::KeyOrder SnapshotDiff::KeyOrder::first_at(const SnapshotPosition& at) {
  return {at.database, at.scan, at.inside_key ? at.key + '\0' : ""};
}

SnapshotDiff::SnapshotDiff(ReadStandby read, const SnapshotPosition& start)
    : read_(std::move(read)),
      position_(SnapshotPosition{start.database, start.scan}),
      start_(KeyOrder::first_at(start)) {}

const SnapshotDiff::StandbyKey* SnapshotDiff::next_key() {
  while (keys_.empty() && position_) {
    const Frame frame = read_(*position_);
    position_ = frame.next.snapshot;
    for (const SnapshotChange& each : snapshot_changes(frame)) {
      KeyOrder order = KeyOrder::of(each.change);
      if (each.change.type == Change::Type::kReplace && order >= start_)
        keys_.push_back({std::move(order), std::string(each.is_whole_key ? each.bytes : "")});
    }
  }
  return keys_.empty() ? nullptr : &keys_.front();
}

void SnapshotDiff::remove_before(const KeyOrder& end, Emit emit) {
  for (const StandbyKey* key = next_key(); key != nullptr && key->order < end; key = next_key()) {
    std::string removal;
    Change{Change::Type::kReplace, key->order.database, key->order.name}.encode(removal);
    keys_.pop_front();
    emit(removal);
  }
}

bool SnapshotDiff::take_equal(const KeyOrder& order, std::string_view change) {
  const StandbyKey* const key = next_key();
  if (key == nullptr || key->order != order) return false;
  const bool equal = key->change == change;
  keys_.pop_front();
  return equal;
}

void SnapshotDiff::compare(const Frame& frame, Emit emit) {
  for (const SnapshotChange& each : snapshot_changes(frame)) {
    const KeyOrder order = KeyOrder::of(each.change);
    remove_before(order, emit);
    if (!take_equal(order, each.bytes) || !each.is_whole_key) emit(each.bytes);
  }
  remove_before(frame.next.snapshot ? KeyOrder::first_at(*frame.next.snapshot) : KeyOrder{kDatabases}, emit);
}

}  // namespace capstan::backup
