// One shard's keys on its worker: the row table (memtable and cache in one) over the shard's LMDB environment. Records
// are joined here and nowhere else; commands read it through server/eval/evaluation.h.
//
// Everything is called on the owning worker's thread. The flush thread and the read pool only touch what they were
// handed (flush.h, ReadPool jobs).
//
// Reads and installs throw DamagedData for a key that is unreadable or lost. apply() does not: it marks the key as
// lost.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/functional/function_ref.h>

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "lmdb-store/backend/read_pool.h"
#include "lmdb-store/backend/store.h"
#include "lmdb-store/collections/collection.h"
#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/rows/dirty_set.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/outline_form.h"
#include "lmdb-store/rows/row_key.h"
#include "lmdb-store/rows/row_table.h"
#include "lmdb-store/rows/slot_statistics.h"
#include "lmdb-store/rows/string_form.h"
#include "quorum/model/key_state.h"
#include "quorum/model/record.h"
#include "quorum/model/retired_writers.h"
#include "quorum/repair/digest_history.h"

namespace capstan::lmdb_store {

class LmdbEnvironment;
class Salvage;
class StoredString;

using ReadAhead = std::function<void(ReadView&)>;  // read_ahead.h

// A row that is wanted in memory. For key rows: database and key; for element rows: the row's own key.
struct WantedRow {
  bool element = false;
  Database database = 0;
  std::string key;
  ReadAhead read_ahead = {};  // if set, it is run instead, and no row is loaded
};

// [generation, big-endian][chunk number, big-endian]: the key of a chunk's row in the table of element rows.
std::string chunk_row_key(uint64_t generation, uint32_t chunk);

class Keyspace {
 public:
  struct Options {
    uint64_t cache_bytes = uint64_t{1} << 30;    // rows in memory; above it clean ones are evicted
    uint64_t dirty_bytes = uint64_t{256} << 20;  // changed rows; a flush starts above it
    uint64_t batch_pages = 32 * 1024;            // pages one LMDB transaction of a flush may copy (4 KiB each)
    // Environments up to this size are taken to be in the page cache and read on the worker itself.
    uint64_t inline_read_bytes = uint64_t{1} << 30;
  };

  // What a key row says, decoded as far as every command needs it.
  struct KeyInfo {
    bool exists = false;
    ElementKind kind = ElementKind::kString;
    int64_t expire_at_ms = kNeverExpires;
    bool expired = false;  // at the time that was asked for; a key that expired still "exists" here
  };

  // Loads identities, clock and statistics from the store. Errors: kCorrupt, kIo.
  static Result<std::unique_ptr<Keyspace>> open(Store& store, const Options& options);
  ~Keyspace();

  // --- joining
  // Rule 1 is the caller's. Rows that are not in memory are read on this thread. Views in the record must not point
  // into rows of the keys it changes.
  void apply(const Record& record, Replay replay);
  const Clock& applied() const { return applied_; }
  // Makes the clocks share the entries of retired writers (clock.h). Their values stay the same.
  void compact_clocks(const RetiredWriters& retired) {
    if (retired.empty()) return;
    for (Clock* const clock : {&applied_, &flushed_, &newest_}) retired.complete(*clock);
    logs_.set_replay_floor((rebuilding() ? applied_ : flushed_).agreed());
  }
  Hlc last_stamp() const { return last_stamp_; }

  // --- reading
  enum class Presence { kPresent, kAbsent, kUnknown };
  struct Found {
    Presence presence = Presence::kAbsent;
    TableRow* row = nullptr;  // if present
  };
  // kUnknown: the row must be fetched first (large environments only; small ones are read here, all with at_once).
  Found find(Database database, std::string_view key, uint64_t hash, bool at_once = false);
  // Whether find() would answer kUnknown. Reads nothing.
  bool needs_fetch(Database database, std::string_view key, uint64_t hash) const {
    return !reads_at_once() && !keys_.find(database, key, hash) && !voided(database);
  }
  Found find_element(uint64_t generation, uint32_t chunk);
  KeyInfo info(const TableRow& row, int64_t now_ms) const { return info(row.payload(), now_ms); }
  KeyInfo info(std::string_view payload, int64_t now_ms) const;
  static KeyInfo info(const StringForm& form, int64_t now_ms);
  KeyInfo info(CollectionForm& form, int64_t now_ms) const;
  // The key's elements, decoded. False if chunks of a long string are not in memory: they are then added to missing.
  bool decode(const TableRow& row, KeyState& out, std::vector<WantedRow>& missing);
  uint64_t digest(const TableRow& row, uint64_t hash) const;
  // A large collection's elements. Pages that are not in memory are read on this thread. Valid until the next call of
  // apply(), evict() or finish_flush().
  Collection& pages(const CollectionForm& form, uint64_t sort_key);
  // [offset, offset + size) of a chunked string, appended to out; as decode.
  bool read_chunks(const StringForm& form, uint64_t offset, uint64_t size, std::string& out,
                   std::vector<WantedRow>& missing);
  // Notes that a command used the row (OBJECT IDLETIME, eviction).
  void use(TableRow& row) {
    row.used_s = clock_s_;
    row.set(TableRow::kUsed);
  }
  uint32_t idle_s(const TableRow& row) const { return clock_s_ - row.used_s; }
  void set_idle_s(TableRow& row, uint32_t seconds) const { row.used_s = clock_s_ - seconds; }
  // The row in memory of a key with that sort key; nullptr if there is none.
  TableRow* cached_row(uint64_t sort) const {
    TableRow* found = nullptr;
    keys_.for_each_at(sort, [&found](TableRow* row) { found = row->absent() ? found : row; });
    return found;
  }
  LogDictionary& logs() { return logs_; }

  // Reads rows on this thread, and empties the list.
  void read_now(std::vector<WantedRow>& wanted);
  // Reads rows off the worker and calls ready on it when they are in memory (perhaps before it returns, when they can
  // be read at once).
  void fetch(std::vector<WantedRow> wanted, ReadPool& pool, Completions& completions, std::function<void()> ready);

  // --- the whole
  uint64_t keys(Database database) const { return slots_.keys(database); }
  uint64_t expiring_keys(Database database) const { return slots_.expiring(database); }
  const SlotStatistics& slots() const { return slots_; }
  // Keys from a position of the key order on: position = slot (14 bits), then the upper 39 bits of the row's hash.
  // Appends at least `count` keys if there are so many, and all keys of the last position; `next` is where to go on,
  // 0 at the end. Names are copies. With now_ms = kEverything also what has expired, unverified copies, and what is
  // left of a key of which only a TTL survived.
  static constexpr int64_t kEverything = INT64_MIN;
  struct ScannedKey {
    std::string name;
    ElementKind kind = ElementKind::kString;
  };
  void scan(Database database, uint64_t position, size_t count, int64_t now_ms, std::vector<ScannedKey>& out,
            uint64_t& next);
  static constexpr unsigned kPositionBits = 53;

  // --- expiry
  using KeyFilter = absl::FunctionRef<bool(Database, std::string_view)>;
  // Appends keys whose TTL passed before now_ms: at most `count`, with about 1 MiB of names. True: there may be more.
  // Keys that are unchanged since their flush come only once, also if they are skipped, until rewind_expiry().
  bool expired_keys(
      int64_t now_ms, size_t count, std::vector<std::pair<Database, std::string>>& out,
      KeyFilter skip = [](Database, std::string_view) { return false; });
  void rewind_expiry() { expiry_position_.clear(); }
  // No key that expired_keys() has yet to return has an earlier TTL. INT64_MAX if no key has one.
  int64_t next_expiry_ms(int64_t now_ms);
  // How many TTLs were set since the start.
  uint64_t ttl_writes() const { return ttl_writes_; }

  // --- sizes
  struct KeySize {
    uint64_t bytes = 0;
    bool complete = true;  // if not, `bytes` is a lower bound
  };
  // The memory that the key takes when all of it is loaded. A large collection from LMDB has to be read once; a call
  // reads up to `budget` bytes of it, and subtracts them.
  KeySize size_of(const TableRow& row, uint64_t& budget);
  // Whether the size of a large collection is remembered when its pages leave memory.
  void keep_sizes(bool keep);

  // --- memory and flushing
  uint64_t memory_bytes() const { return row_bytes_ + page_bytes_ + keys_.index_bytes() + elements_.index_bytes(); }
  uint64_t row_bytes() const { return row_bytes_; }
  uint64_t dirty_bytes() const { return dirty_.bytes() + dirty_page_bytes_; }
  uint64_t rows() const { return keys_.size() + elements_.size(); }
  const Options& options() const { return options_; }
  void set_limits(uint64_t cache_bytes, uint64_t dirty_bytes);
  // Seconds, any origin; the clock of idle times.
  void set_clock(uint32_t now_s) { clock_s_ = now_s; }
  // Evicts clean rows while memory is above cache_bytes, looking at no more than `rows` rows and two for each that was
  // added since the last call (CLOCK passes a used row once), so that it keeps up. True if more is to do.
  bool evict(size_t rows);

  // Takes the next buckets of dirty rows, of about so many bytes, as they are now (flush.h); kWhole: all of them, as a
  // round of their own. position: the end of the journals; everything of the shard below it has been applied. The
  // caller runs the job on the flush thread, after the journal is synced up to there, and then calls finish_flush().
  // Without dirty rows it writes the state alone. Precondition: no job is under way.
  static constexpr uint64_t kWhole = UINT64_MAX;
  std::shared_ptr<FlushJob> begin_flush(Position position, uint64_t bytes);
  bool flushing() const { return flushing_ != nullptr; }
  uint64_t flushing_bytes() const { return flushing_ ? flushing_->bytes : 0; }
  // Of a round's rows, the share that was taken; 0 between rounds.
  double flush_progress() const;
  bool needs_flush() const {
    return !dirty_.empty() || cleared_any_ || clock_to_store() != flushed_ || agreed_ != flushed_agreed_ ||
           group_ != flushed_group_ || rebuild_ == Rebuild::kEnded || lost_ != stored_.lost;
  }
  // LMDB holds rows newer than what was applied: when the start is over, records are missing that they contain.
  bool has_newer_rows() const { return !applied_.covers(newest_); }
  // Of all that its rows contain.
  const Clock& newest() const { return newest_; }
  // Takes these records for applied, so that contexts cover what the rows name.
  void accept_newer_rows();
  // No flush has stored that yet, so a start could not replay further records.
  bool has_unflushed_gap() const { return accepted_newer_rows_ && !flushed_.covers(newest_); }
  // Log R as the node goes on with it; stored with the state.
  const AgreedLog& agreed_log() const { return agreed_; }
  void set_agreed_log(AgreedLog log) { agreed_ = std::move(log); }
  // What StoredState::group becomes with the next round of flushes that begins.
  const std::string& group_state() const { return group_; }
  void set_group_state(std::string state) { group_ = std::move(state); }
  // --- comparing with other replicas
  // Reports every applied record to `history`; nullptr ends that.
  void record_digests(DigestHistory* history) { history_ = history; }
  // The key's share of its slot's digest, read on this thread; 0 if it is damaged.
  uint64_t key_digest(Database database, std::string_view key);

  // --- damage (docs/storage.md)
  // The store has damage of unknown extent.
  bool needs_salvage() const { return store_.damaged(); }
  void report_damage() { store_.report_damage(); }
  bool damaged() const { return needs_salvage() || !lost_.empty(); }
  // Reads of these keys fail, and records skip them, until a record or a state transfer replaces them.
  const LostKeys& lost() const { return lost_; }
  bool is_lost(Database database, std::string_view key) const;
  void mark_lost(Database database, std::string_view key);
  // Rows in lost ranges are *unverified copies*: intact, but possibly outdated. No command sees them, though keys() and
  // slots() count them. distrust() makes a range lost and keeps its rows, install_lost() erases them.
  void distrust(SortKeyRange range) { lost_.add(range); }
  void install_lost(SortKeyRange range);
  // The rows that are there count as the range's content again.
  void forget_lost(SortKeyRange range);
  // Does that if the rows of these ranges add up to `digest`, which proves them current.
  bool restore_if_current(std::span<const SortKeyRange> ranges, uint64_t digest);
  // Stores the current digest of all the bucket's lost ranges, and restores them if their rows match it.
  void set_lost_digest(MerkleBucket bucket, uint64_t digest);
  // Makes the unverified copies the keys' content without a proof. Lost keys without a copy stay lost.
  void trust_copies();
  // Scans the lost ranges if they have changed since the last call.
  uint64_t unverified_keys(Database database);
  // Like key_digest(), but these include unverified copies, and throw DamagedData.
  uint64_t row_digest(Database database, std::string_view key);
  uint64_t range_digest(SortKeyRange range);
  // The digests of some of one bucket's rows in the file, and the digest that the file records for the whole bucket.
  struct StoredSum {
    uint64_t rows = 0;
    uint64_t recorded = 0;
    uint64_t next = 0;  // the sort key to go on from; beyond the bucket at its end
  };
  StoredSum sum_stored(uint64_t from, uint64_t count);
  // See salvage.h. Precondition of all three: no flush job is under way.
  std::unique_ptr<Salvage> begin_salvage(LmdbEnvironment& environment) const;
  Result<> finish_salvage(Salvage& salvage);
  Result<> salvage_now();
  // Until this call, a replay that meets damage calls salvage_now().
  void end_recovery() { salvages_in_replay_ = false; }
  uint64_t salvages() const { return salvages_; }
  // The number of FLUSHDB and FLUSHALL records applied since the start.
  uint64_t clears() const { return clears_; }

  // --- rebuilding from another replica (model, "Rebuild")
  // Forgets every key, in LMDB with the next flush, and goes on from the source's clock. What is stored keeps the clock
  // from before until end_rebuild(). Between two parts that are installed, what the source has applied meanwhile is
  // applied here, so what was installed is always as of applied(); what that leaves of other keys is replaced later.
  // With keep_keys the keys stay, and the caller replaces the buckets that differ from the source's.
  void begin_rebuild(const Clock& applied, bool keep_keys = false);
  uint64_t rebuilds() const { return rebuilds_; }  // begun since the start
  // Records skip the keys of stale buckets. The beginning and the end of a rebuild clear all marks.
  void set_stale(MerkleBucket bucket, bool stale);
  bool stale(MerkleBucket bucket) const { return !stale_.empty() && stale_[bucket]; }
  // Keys below this sort key are current again, whatever their bucket's mark.
  void set_stale_from(uint64_t sort_key) { stale_from_ = sort_key; }
  // The keys are those of no clock: it has not ended, or a crash came before its end was stored.
  bool rebuilding() const { return rebuild_ == Rebuild::kUnderWay; }
  // What the next flush says is applied: while it is rebuilt, what was before.
  const Clock& clock_to_store() const { return rebuilding() ? before_rebuild_ : applied_; }
  // A key as the source has it when it has applied applied().
  void install(Database database, std::string_view key, const KeyState& state);
  // Further elements of a key that was installed in part.
  void install_more(Database database, std::string_view key, const KeyState& state);
  // All keys are here. No stamp that they name is above this one.
  void end_rebuild(Hlc newest_stamp);
  // Forgets all keys and clocks, as a rebuild from an empty source does. A crash leaves an unfinished rebuild.
  void erase_all();
  // A key with everything in it, read on this thread. False: there is none.
  bool state_of(Database database, std::string_view key, KeyState& state);
  // The same, but of a large collection no more than some `bytes`: its first elements, or those behind that one, in the
  // order of place_by_id(). True: there are more, behind the last one of the state. A key that is no large collection,
  // perhaps not any more, comes whole: `behind` is reset.
  bool part_of(Database database, std::string_view key, std::optional<std::string_view>& behind, uint64_t bytes,
               KeyState& state);

  // After the job ended: marks its rows clean, a slice of them per call; true while there is more to do. If the job
  // failed, its rows become dirty again, and the next one begins a new round.
  bool finish_flush();
  // find() never answers kUnknown.
  bool reads_at_once() const {
    return complete_ || store_.size_bytes() <= options_.inline_read_bytes || needs_salvage();
  }
  // Whether range reads are worth a trip through the read pool.
  bool reads_ahead() const;
  // What LMDB holds: a state that contains everything of the shard below this position of the journals.
  const Clock& flushed() const { return flushed_; }
  Position flushed_position() const { return flushed_position_; }

 private:
  friend class StoredString;

  friend class Prefetcher;

  // A large collection of which something is in memory.
  struct Large {
    Database database = 0;
    std::unique_ptr<Collection> collection;
    // What page_bytes_ and dirty_page_bytes_ have of it.
    uint64_t memory_bytes = 0;
    uint64_t dirty_bytes = 0;
    static constexpr size_t kUnlisted = SIZE_MAX;
    size_t listed = kUnlisted;  // where in its bucket of dirty_collections_
  };
  using Collections = std::map<uint64_t, Large>;  // by generation
  struct KeptSize {
    Database database = 0;
    CollectionSize size;
  };
  struct Target {
    Database database;
    std::string_view key;
    uint64_t hash;
    TableRow* row;  // nullptr: no row in memory (and none on disk)
  };

  Keyspace(Store& store, const Options& options);
  Result<> load();
  Result<> load_state();
  void count_slots();

  // keyspace_damage.cc
  void for_each_row(SortKeyRange range, absl::FunctionRef<void(Database, std::string_view)> visit);
  // Returns the position to go on from, as scan() does. The rest of a slot that cannot be scanned becomes lost.
  uint64_t scan_past_damage(Database database, uint64_t position, std::vector<ScannedKey>& out);
  void erase_row(Database database, std::string_view key);
  void apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void salvage_if_unreadable(const KeyEffect& effect);
  void adopt_losses(const Salvage& salvage);

  // keyspace_join.cc
  void apply_clear(Database database, const RecordHead& head);
  void drop_databases(std::span<const Database> databases);
  bool drop_few_keys(std::span<const Database> databases);
  void drop_many_keys(std::span<const Database> databases);
  // With the key's row, if there is one, in memory or on disk.
  Target target_of(Database database, std::string_view key);
  void apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void join_key(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void remove_old(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool join_string(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool join_amend(StringForm& form, const ElementEffect& effect, const RecordHead& head, Replay replay, uint16_t log);
  void join_general(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool covers(const StringForm& form, const Clock& context) const;
  bool contains(const StringForm& form, const Dot& dot) const;
  bool contains(const KeyState& state, const Dot& dot) const;
  RowStanding standing(const TableRow* row, uint64_t hash) const;
  void account(const Target& target, uint64_t sort_key, const RowStanding& before, const RowStanding& after);
  void store_state(Target& target, const KeyState& state, const Clock& as_of);
  static void general_payload(const KeyState& state, std::string& payload);
  void store_payload(Target& target, std::string_view payload, const RowStanding& before, const RowStanding& after);
  bool compact(const KeyState& state, StringForm& form);
  void store_form(Target& target, const StringForm& form, const RowStanding& before);
  void store_absent(Target& target, const RowStanding& before);

  // keyspace_collections.cc
  bool join_collection(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  void store_collection(Target& target, CollectionForm& form, Elements& elements, const RowStanding& before);
  bool store_as_collection(Target& target, const KeyState& state, const Clock& as_of, const RowStanding& before);
  Large* find_large(uint64_t generation);
  Large& large_of(const CollectionForm& form, uint64_t sort_key);
  Large& new_large(const Target& target, CollectionForm& form);
  Elements& move_to_pages(const Target& target, CollectionForm& form, Elements& elements);
  void account_pages(Large& large);
  void account_read_pages();
  std::unique_ptr<Collection> take_out(Collections::iterator large);
  void drop_collection(uint64_t generation);
  bool free_dropped(size_t pages);
  void evict_pages(size_t pages);
  bool expired(CollectionForm& form, int64_t now_ms) const;

  // keyspace_flush.cc
  struct Fetch;
  void take_collections(FlushJob& job);
  void add_fetched(const Fetch& fetch);
  void read_if_intact(std::vector<WantedRow>& wanted);
  void note_stored(const FlushJob& job);
  void finish_row(TableRow* row, bool failed);
  void drop_expiry(const TableRow& row);

  void note_newest(const Clock& newest, Hlc stamp);

  // keyspace_scan.cc
  std::vector<TableRow*> changed_rows(size_t bucket, uint64_t from, size_t count, const FlushJob* flushed);
  // Both pass expired keys to `take` until it refuses one, and return the TTL at which they stopped.
  int64_t take_unflushed_expired(int64_t now_ms, KeyFilter take);
  int64_t take_stored_expired(int64_t now_ms, size_t max_entries, KeyFilter take);
  bool visible(std::string_view payload, int64_t now_ms, ElementKind& kind) const;

  // keyspace_chunks.cc
  // bucket: of the string's key.
  void write_chunks(uint64_t generation, std::string_view value, size_t bucket);
  void splice_chunks(StringForm& form, uint64_t offset, std::string_view bytes, size_t bucket);
  // The chunks of a value that is no more.
  void drop_chunks(const TableRow& key_row);
  // The element rows of a string that are in memory.
  std::vector<TableRow*> cached_chunks(const TableRow& key_row);
  // False while the previous release must be able to read the store.
  bool writes_outlines() const;
  bool join_long_string(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool store_as_long_string(Target& target, const KeyState& state, const RowStanding& before);
  void store_outline(Target& target, const StoredString& string, const RowStanding& before);
  TableRow* chunk(uint64_t generation, uint32_t index);

  // keyspace.cc
  bool watched() const { return history_ != nullptr || !stale_.empty(); }
  void apply_watched(const Record& record, const RecordHead& head, Replay replay);
  TableRow* read_key_row(Database database, std::string_view key, uint64_t hash);
  TableRow* read_element_row(std::string_view key, uint64_t hash);
  // A row for the key with room for the payload, dirty, in the table; `old` is its row so far or nullptr.
  TableRow* writable(RowTable& table, TableRow* old, uint64_t sort_key, std::string_view key, uint64_t hash,
                     size_t payload_bytes, size_t bucket);
  bool in_flush(const TableRow& row) const { return flushing_ && row.has(TableRow::kDirty) && !dirty_.names(&row); }
  // Takes the row out of its table and frees it, or lets the flush that reads it do so. It is in no dirty set any more.
  void forget_row(RowTable& table, TableRow* row);
  TableRow* add_clean(RowTable& table, uint64_t sort_key, std::string_view key, uint64_t hash, std::string_view payload,
                      bool element);
  void free_row(TableRow* row);
  void discard_rows();
  // True if more are left.
  bool free_discarded(size_t rows);
  bool voided(Database database) const;

  Store& store_;
  Options options_;
  std::unique_ptr<const RowKeys> row_keys_;
  RowTable keys_;
  RowTable elements_;
  std::vector<std::unique_ptr<RowTable>> discarded_;  // by erase_all(); evict() frees their rows
  DirtySet dirty_;
  Collections collections_;
  absl::btree_map<uint64_t, KeptSize> kept_sizes_;  // by generation, of those that are not in collections_
  bool keeps_sizes_ = false;
  Large* recent_ = nullptr;  // the one that was looked for last, nearly always the next one, too
  std::map<size_t, std::vector<Large*>> dirty_collections_;  // by the bucket of the key row
  std::vector<Collection*> flushing_collections_;
  // That no key row names any more: to be freed, and when the flush that has them has ended.
  std::vector<std::unique_ptr<Collection>> dropped_;
  std::vector<std::unique_ptr<Collection>> dropped_in_flush_;
  uint64_t evicted_generation_ = 0;  // where evict_pages() goes on
  uint64_t read_generation_ = 0;     // whose pages() were asked for last; 0: none
  uint64_t page_bytes_ = 0;
  uint64_t dirty_page_bytes_ = 0;
  uint64_t added_pages_ = 0;     // since evict() was last called
  uint64_t unpassed_pages_ = 0;  // that evict() has to look at, so that it keeps up with those that were added
  std::shared_ptr<FlushJob> flushing_;
  size_t finished_bucket_ = 0;  // of the job that has ended: where finish_flush() goes on
  size_t finished_row_ = 0;
  size_t finished_collection_ = 0;
  Rebuild rebuild_ = Rebuild::kNone;
  uint64_t rebuilds_ = 0;
  // The round of flushes that is under way: its state, the rows there were to write, and what was taken of them.
  StoredState round_;
  size_t round_rows_ = 0;
  size_t round_taken_ = 0;
  size_t next_bucket_ = 0;  // 0: no round is under way
  uint64_t flushes_ = 0;
  LogDictionary logs_;
  Clock applied_;
  Clock before_rebuild_;
  Clock flushed_;
  Hlc last_stamp_;
  Clock newest_;  // of the rows that LMDB held when it was opened
  Hlc newest_stamp_;
  bool accepted_newer_rows_ = false;
  LogId ahead_;  // the one log in which they were newer than the clock; none if there are several
  AgreedLog agreed_;
  AgreedLog flushed_agreed_;
  std::string group_;
  std::string flushed_group_;
  Position flushed_position_ = 0;
  SlotStatistics slots_;
  LostKeys lost_;
  LostKeys counted_lost_;  // of which unverified_ has the keys; emptied when their rows change
  std::array<uint64_t, kDatabases> unverified_{};
  StoredState stored_;  // what the table `meta` holds, or may hold after a failed job
  uint64_t salvages_ = 0;
  uint64_t clears_ = 0;
  bool salvages_in_replay_ = true;
  std::vector<bool> stale_;  // by bucket; empty outside a partial rebuild
  uint64_t stale_from_ = 0;
  DigestHistory* history_ = nullptr;
  uint64_t next_generation_ = 1;
  uint64_t row_bytes_ = 0;
  size_t added_rows_ = 0;  // since evict() was last called
  uint32_t clock_s_ = 0;
  // LMDB holds nothing but what the table holds: a miss is an absence.
  bool complete_ = false;
  // What LMDB holds of these databases was cleared; the next flush erases it.
  bool cleared_[kDatabases] = {};
  bool cleared_any_ = false;
  // TTLs of rows that are not flushed yet; LMDB has those of the others.
  absl::btree_set<std::pair<int64_t, uint64_t>> expiry_;
  std::string expiry_position_;  // LMDB's expiry index was looked through up to here
  uint64_t ttl_writes_ = 0;
  std::string scratch_;
  std::string payload_;
};

}  // namespace capstan::lmdb_store
