// Encodes a keyspace's content as changes: what a record has just written, or the next keys of a snapshot.
// Both may throw lmdb_store::DamagedData.
#pragma once

#include <string>

#include "formats/feed/feed_messages.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "server/feed/document_notes.h"

namespace capstan::backup {

class ChangeCapture {
 public:
  explicit ChangeCapture(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) {}

  void set_notes(WantedNotes wanted) { notes_ = wanted; }
  // Precondition: the record is the last one applied. Returns false if it is a clear that concurrent writes of over
  // `max_bytes` have survived.
  bool add_record(const Record& record, size_t max_bytes, std::string& out);
  // Appends keys until `out` has `bytes`, or `at` has reached the database `end`. Returns the number of users' keys.
  uint64_t add_snapshot(SnapshotPosition& at, Database end, SlotRange slots, size_t bytes, std::string& out);
  // What to fetch before that.
  lmdb_store::WantedRows plan_snapshot(const SnapshotPosition& at, SlotRange slots, size_t bytes);
  size_t memory_bytes() const { return body_.capacity(); }

 private:
  bool has_implied_root(const KeyEffect& effect);
  void add_notes(const Record& record, const KeyEffect& effect, size_t start, std::string& out);
  void add_packed(const Record& record, const KeyEffect& effect, std::string& out);
  void add_effect(const KeyEffect& effect, std::string& out);
  void add_key(Database database, std::string_view key, const lmdb_store::TableRow* row, std::string& out);
  void add_state(const KeyState& state);
  // Lowers later timestamps to `latest`, and returns the newest one written.
  Hlc add_versions(ElementKind kind, std::string_view id, const Versions& versions, Hlc latest = {UINT64_MAX});
  bool add_string_changes(const KeyEffect& effect, const lmdb_store::TableRow& row, std::string& out);
  void add_touched_elements(const KeyEffect& effect, ElementKind kind, lmdb_store::ElementsReader& elements);
  void add_element(ElementKind kind, std::string_view id, const lmdb_store::ElementView& element);
  int64_t expiry_of(const lmdb_store::TableRow& row);
  // Appends a change with body_, and empties that.
  void finish(Change change, const lmdb_store::TableRow* row, std::string& out);
  std::optional<lmdb_store::WantedRows> plan_string_piece(const SnapshotPosition& at);
  uint64_t add_some_keys(SnapshotPosition& at, SlotRange slots, size_t bytes, std::string& out);
  void add_key_part(SnapshotPosition& at, const std::string& key, size_t bytes, std::string& out);
  const lmdb_store::TableRow* row_of(Database database, std::string_view key);

  lmdb_store::Keyspace& keyspace_;
  WantedNotes notes_;
  std::string body_;
};

}  // namespace capstan::backup
