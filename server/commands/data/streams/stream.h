// One stream during one command: its entries and counters. It knows nothing of arguments or replies. Consumer groups
// are in consumer_group.h, and docs/internals/model.md, "Streams", explains how concurrent changes merge.
//
// Changes take effect with commit(). Until then only length(), last_id() and the counters include them. After a commit
// that changed entries, read them through a new Stream.
#pragma once

#include <array>
#include <span>
#include <string>

#include "server/commands/data/streams/stream_elements.h"

namespace capstan {

// Its views are valid until the stream is read again.
struct StreamEntry {
  StreamId id;
  std::string_view names;   // a count, then each name with its length
  std::string_view values;  // each value with its length

  uint64_t field_count() const { return Decoder(names).varint(); }
  template <typename F>
  void for_each_field(F f) const {
    Decoder name(names);
    Decoder value(values);
    for (uint64_t left = name.varint(); left > 0; --left) f(name.bytes(), value.bytes());
  }
};

// A stream stores its first few lists of field names once, and entries refer to them by number, from 1.
inline constexpr size_t kMaxNameLists = 8;
inline constexpr size_t kMaxNameListBytes = 900;

// `fields` has names and values in turn. encode_entry() turns the result of encode_field_names() into the value of the
// entry's element. With the `list` 0, that contains the names.
void encode_field_names(std::span<const std::string_view> fields, std::string& bytes);
void encode_entry(size_t list, std::span<const std::string_view> fields, std::string& bytes);

class Stream {
 public:
  // Entries by their ranks among all elements.
  using Ranks = RankRange;
  // Only a trim of more entries may rewrite the key.
  static constexpr uint64_t kLargeTrim = 10'000;
  static constexpr uint64_t kMaxBlockEntries = 100;

  // A missing key reads as an empty stream. If lookup() is kWrongType, nothing else may be called.
  Stream(Evaluation& evaluation, const KeyRef& key);
  Stream(const Stream&) = delete;

  Lookup lookup() const { return lookup_; }
  bool exists() const { return lookup_ == Lookup::kFound; }
  StreamElements& elements() { return elements_; }
  bool has_groups() const { return has_groups_; }

  uint64_t length() { return stored_length() + appended_ - erased_; }
  // Without the uncommitted changes.
  uint64_t stored_length() { return size_ - first_rank(); }
  // The number of entries that were deleted or trimmed.
  uint64_t entries_removed() const { return removed_; }
  uint64_t entries_added() { return length() + removed_; }
  StreamId max_deleted_id() const { return max_deleted_id_; }
  // The greatest ID that was ever added, or set by set_last_id().
  StreamId last_id() { return std::max(last_id_, last_entry_id()); }
  // These two return 0-0 for an empty stream.
  StreamId first_entry_id();
  StreamId last_entry_id();
  // The ID of the entry that has `index` others before it, which may be the appended one. Precondition: there is one.
  StreamId entry_id_at(uint64_t index);
  // A block is about what Redis would keep in one node. This is its number of entries if all are like the first.
  uint64_t block_size();
  // Rounds a number of oldest entries down to the end of a block. Reads up to kMaxBlockEntries + 1 entries.
  uint64_t whole_blocks(uint64_t count);
  // Estimates whether whole_blocks() is above 0, from the two entries at the cut and the appended one.
  bool may_fill_block(uint64_t count);

  std::optional<StreamEntry> find(StreamId id);
  Ranks ranks(const StreamInterval& interval);
  StreamEntry decode(const Element& element) const;
  // Visits up to `limit` entries in ascending order, and returns how many. `visit` must not read the stream.
  uint64_t for_each(const StreamInterval& interval, uint64_t limit, absl::FunctionRef<void(const StreamEntry&)> visit);

  // Returns the lowest ID above last_id(), with a time of at least `ms`, that this log may use; nullopt if none is
  // left.
  std::optional<StreamId> next_id(uint64_t ms);
  // Makes sure that the key has an element that is never removed. A concurrent DEL may have left it without one.
  void keep_existing();
  // Stores last_id(), so that it does not go back if a concurrent DEL removes the entries. Groups may call it after a
  // commit.
  void keep_last_id();
  // Does nothing if the key exists.
  void create();
  // `fields` has names and values in turn. Precondition: id > last_id().
  void append(StreamId id, std::span<const std::string_view> fields);
  // Precondition: the entry is stored, and not yet erased.
  void erase(StreamId id);
  // Removes the oldest entries, and returns the ID of the last of them. Preconditions: 0 < count <= length(); no change
  // of entries but one append() is uncommitted.
  StreamId trim(uint64_t count);
  // Counts entries as trimmed, whose elements the caller removes.
  void count_trimmed(uint64_t count);
  void set_last_id(StreamId id);
  void set_max_deleted_id(StreamId id);
  // Precondition: count >= length().
  void set_entries_added(uint64_t count) { set_removed(count - length()); }
  void commit() { elements_.commit(); }
  // A commit after which the entries can still be read. Precondition: only groups have changed.
  void commit_groups();

 private:
  struct NameList {
    uint32_t offset = 0;  // in name_bytes_
    uint32_t size = 0;    // 0: unused
  };

  bool load_metadata(const Element& element);
  uint64_t first_rank();
  template <typename F>
  void for_each_size(uint64_t first, uint64_t last, F visit);
  StreamId read_last_entry_id(uint64_t size);
  std::string_view name_list(size_t number) const;
  void add_name_list(size_t number, std::string_view names);
  size_t share_names(std::string_view names);
  void set_removed(uint64_t count);

  StreamElements elements_;
  Lookup lookup_ = Lookup::kMissing;
  uint64_t size_ = 0;  // of all stored elements
  bool has_groups_ = false;
  uint64_t removed_ = 0;
  StreamId last_id_;  // the stored one, which may be below the last entry's
  StreamId max_deleted_id_;
  std::array<NameList, kMaxNameLists> name_lists_;
  absl::InlinedVector<char, 256> name_bytes_;
  uint64_t appended_ = 0;
  uint64_t appended_bytes_ = 0;
  uint64_t erased_ = 0;
  // Read on first use.
  std::optional<uint64_t> first_rank_;
  std::optional<StreamId> first_entry_id_;
  std::optional<StreamId> last_entry_id_;
};

}  // namespace capstan
