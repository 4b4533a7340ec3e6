// What a command sees and does while it is evaluated: a view of the shard's keyspace as the record under construction
// has left it so far, and the net effect that it builds. Commands never touch the keyspace, the journal or LMDB.
//
// Reading hides keys whose TTL has passed (and, at STRONG, makes the record remove them: model, "Expiry"). Writing adds
// to the net effect; it shows in later reads of the same record (MULTI, MSET k 1 k 2), and nowhere else before the
// record is proposed. Views returned by reads are valid until the next write to that key or the end of the record,
// those of elements only until the next call. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/hash.h"
#include "base/ids.h"
#include "base/protocol_version.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/effects.h"
#include "quorum/model/number.h"
#include "quorum/model/record.h"
#include "quorum/writers/unsettled_keys.h"
#include "server/eval/conflict_resolver.h"
#include "server/eval/event.h"
#include "server/eval/key_ref.h"
#include "server/eval/key_usage.h"
#include "server/eval/pending.h"
#include "server/eval/state_elements.h"

namespace capstan {

enum class Lookup {
  kMissing,  // no such key
  kFound,
  kWrongType,    // WRONGTYPE
  kNotResident,  // part of it is on disk only: the command returns Outcome::kFetch and is run again when it is there
};

// A key that a scan met.
struct Scanned {
  std::string_view key;
  ElementKind kind = ElementKind::kString;
};

// An element of a collection. Ids are members, fields and positions; a sorted set's value is its score, 8 bytes.
struct Element {
  std::string_view id;
  std::string_view value;
};

struct ElementChange {
  std::string_view id;
  std::optional<std::string_view> value;  // nullopt removes the element
};

// An element, without a choice among its siblings.
struct ElementPeek {
  bool exists = false;
  std::optional<std::string_view> value;  // nullopt also if it has several versions
};

struct CollectionRead {
  Lookup lookup = Lookup::kMissing;
  uint64_t size = 0;  // of elements, if it is a collection of the kind that was asked for
};

struct StringRead {
  Lookup lookup = Lookup::kMissing;
  std::string_view value;  // empty unless found
};

class Evaluation {
 public:
  explicit Evaluation(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) { set_protocol_version(kNewestProtocol); }

  // What a leader's pending records leave of keys: strong records are evaluated on it. nullptr: there is no such thing
  // (one voter). Outlives this.
  // unsettled: the keys for which the record's context has to be all that is applied.
  void set_pending(PendingKeys* pending, const UnsettledKeys* unsettled) {
    pending_keys_ = pending;
    unsettled_keys_ = unsettled;
  }

  // The protocol version that all nodes support. Newer messages and record kinds are accepted, but not produced.
  ProtocolVersion protocol_version() const { return protocol_version_; }
  void set_protocol_version(ProtocolVersion version) {
    protocol_version_ = version;
    effects_.allow_splice_lists(version >= kQuorumProtocol);
  }

  // Starts a record. strong: expired keys that are met are removed by the record. now_ms: the later of the node's own
  // clock and the record's stamp. head: dot, stamp and context that the record will have if it has an effect.
  void begin(bool strong, int64_t now_ms, const RecordHead& head);

  // The time of the record, with which TTLs are compared and from which relative ones count. An expiry at or before it
  // must not be set: it would lie before the version's own stamp and not count (model, "Expiry"); remove the key
  // instead.
  int64_t now_ms() const { return now_ms_; }

  // --- damage
  // What the record's commands have met. After kInWrite its effects are incomplete and must not be committed.
  enum class Damage : uint8_t { kNone, kInRead, kInWrite };
  Damage damage() const { return damage_; }
  // Call it when lmdb_store::DamagedData has ended a command.
  void note_damage(Damage damage);

  // --- any key
  // False: the key's row is not in memory, return kFetch. Only for keys that the command's KeyPositions do not name (in
  // another database); the rows of the others are there.
  bool resident(const KeyRef& key);
  bool exists(const KeyRef& key) { return see(key).exists; }
  // The visible type; nullopt if there is no such key.
  std::optional<ElementKind> kind(const KeyRef& key);
  // Unix time in ms, or kNeverExpires (also for a missing key).
  int64_t expire_at_ms(const KeyRef& key);
  // 0 for a missing key. Changes with every change of the key (WATCH, VERSION).
  uint64_t digest(const KeyRef& key);
  // Seconds since the key was last used, by a command that counts as use.
  uint32_t idle_s(const KeyRef& key);
  // Read without counting as use (TOUCH, OBJECT, TTL …): holds until the next begin().
  void without_use() { use_ = false; }
  // Whether the last command counted as a use. It ends without_use().
  bool take_use() { return std::exchange(use_, true); }
  // nullptr if the keyspace is no shard's.
  KeyUsage* usage() const { return usage_; }
  void set_usage(KeyUsage& of_shard) { usage_ = &of_shard; }
  bool out_of_memory() const { return usage_ != nullptr && usage_->out_of_memory(); }
  // While it is on, STRONG records hide expired keys without removing them, as weak ones do.
  void keep_expired(bool on) { keeps_expired_ = on; }

  // Removes the key with everything in it; false if there was none.
  bool remove(const KeyRef& key);
  // Sets the TTL (Unix time in ms), or removes it with kNeverExpires. Precondition: exists(key).
  void set_expiry(const KeyRef& key, int64_t expire_at_ms);
  // Makes `to` what `from` is, TTL included; `to` is replaced whole. Precondition: exists(from). kFound when done,
  // kNotResident if `from` is not in memory whole.
  Lookup copy(const KeyRef& from, const KeyRef& to);
  // Removes every key of the database.
  void clear(Database database);

  // --- the keyspace
  // Keys of the database; those that have expired count until they are removed.
  uint64_t count(Database database);
  // Appends the live keys from `cursor` on, in the key order: at least `count` positions are looked at if there are so
  // many. `cursor` (53 bits: slot, then 39 bits of hash) moves to where to go on; 0 is both the start and the end. A
  // key that is there from the first call to the last is met exactly once. Views are valid until the next call of this
  // object. kFound, or kNotResident: nothing appended.
  Lookup scan(Database database, uint64_t& cursor, size_t count, std::vector<Scanned>& out);
  // A live key drawn at random; kMissing if there is none. The view is valid until the next call of this object.
  Lookup random_key(Database database, std::string_view& key) {
    return random_key(database, random_cursor(database), key);
  }
  // The same in two steps, so that the caller can read ahead from the cursor.
  uint64_t random_cursor(Database database);
  Lookup random_key(Database database, uint64_t cursor, std::string_view& key);

  // --- reading ahead
  // True: the range may have to come from the disk, and the read pool is asked for it. The command then returns kFetch,
  // and notes in its state that it must not ask for this range again.
  bool read_ahead_keys(Database database, uint64_t cursor, uint64_t count);
  // Precondition: the key is a collection that has these ranks.
  bool read_ahead_elements(const KeyRef& key, uint64_t rank, uint64_t count);

  // --- strings
  // The whole value.
  StringRead string(const KeyRef& key);
  // Of the value that was read last: it is not needed any more. A long one else takes its memory as long as the record.
  void drop(const StringRead& read) {
    if (!scratch_.empty() && scratch_.back().data() == read.value.data()) scratch_.pop_back();
  }
  // Length in bytes, in `size`; 0 for a missing key.
  Lookup string_size(const KeyRef& key, uint64_t& size);
  // At most `size` bytes from `offset`, clipped to the value; cheap also for values of many chunks.
  StringRead string_range(const KeyRef& key, uint64_t offset, uint64_t size);
  // Replaces the key, whatever it was; its TTL goes, or stays with keep_ttl. The value must outlive the record: views
  // of the command's arguments do; what the command computed goes through keep().
  void set_string(const KeyRef& key, std::string_view value, bool keep_ttl = false);
  // Writes bytes at offset of the string, padding with zero bytes; creates it where missing; keeps the TTL. A splice
  // where the model allows one, else a put. Precondition: the key is missing or a string. kNotResident: nothing done.
  Lookup splice(const KeyRef& key, uint64_t offset, std::string_view bytes);
  // Adds to the string's number (an amend, or an additive put where it is missing); keeps the TTL. `sum` is the value
  // afterwards, as the caller computed it; it is copied where it is needed. Precondition: missing or a string that is a
  // number.
  Lookup add(const KeyRef& key, const Number& addend, std::string_view sum);

  // --- collections: hashes, sets, lists, sorted sets, by their elements' kind
  CollectionRead collection(const KeyRef& key, ElementKind kind);
  // Precondition of these: collection() gave kFound or kMissing since the last change. What they show is valid until
  // the next call; keep() what is needed longer. Ranks count from 0. Lists are in the order of their positions, sorted
  // sets in that of scores, then members; hashes and sets in one that lasts until the next change.
  std::optional<std::string_view> element(const KeyRef& key, std::string_view id);
  // For commands that test for an element, overwrite it or remove it.
  ElementPeek peek_element(const KeyRef& key, std::string_view id);
  // Precondition: there are as many.
  Element element_at(const KeyRef& key, uint64_t rank);
  void for_each_element(const KeyRef& key, absl::FunctionRef<void(const Element&)> f);
  // From the element of that rank on, until f returns false; backwards: from there to the first.
  void walk_elements(const KeyRef& key, uint64_t rank, bool backwards, absl::FunctionRef<bool(const Element&)> f);
  // How many elements of a sorted set or list stand before that place; there need not be one (lmdb_store::
  // place_by_score(), place_by_id()).
  uint64_t rank(const KeyRef& key, const lmdb_store::Place& place);
  // HSCAN, SSCAN, ZSCAN: shows at least `count` elements from the cursor (53 bits) on, if there are so many, and
  // returns the next one; 0 is the start and the end. What is there from the first call to the last is shown.
  uint64_t scan_elements(const KeyRef& key, uint64_t cursor, uint64_t count, absl::FunctionRef<void(const Element&)> f);
  // Of a hash, set or sorted set: visits the elements whose ids have a hash in [first, last].
  void for_each_hashed(const KeyRef& key, uint64_t first, uint64_t last, absl::FunctionRef<void(const Element&)> f);
  // An element's versions, without a choice among them; also of a type that is hidden.
  Versions versions(const KeyRef& key, ElementKind kind, std::string_view id);
  // Whether every access decodes the whole key, as with a type conflict.
  bool is_decoded(const KeyRef& key) { return see(key).whole; }
  // Puts elements, makes the key if need be; its TTL stays. Returns how many different ids among them this record had
  // not put. What is passed must outlive the record (keep()). Precondition: the key is missing or a collection of that
  // kind.
  uint64_t put_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // Makes the key a collection of these elements, at least one, whatever it was; its TTL goes. What is passed must
  // outlive the record.
  void set_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // Removes elements, and with the last one the key; true: it is gone. Preconditions: they are there; each id once;
  // they outlive the record.
  bool remove_elements(const KeyRef& key, ElementKind kind, std::span<const std::string_view> ids);
  // Puts and removes elements in the given order, and creates the key if it is missing. The TTL stays. Ids and values
  // must outlive the record. Precondition: as put_elements().
  void change_elements(const KeyRef& key, ElementKind kind, std::span<const ElementChange> changes);
  // Whether other logs may write to the shard concurrently.
  bool replicated() const { return pending_keys_ != nullptr; }
  // The log that the record is for: two that are written at the same time must not mean one element by one id.
  LogId log() const { return dot_.log; }
  // Removes one element, which must be there, and puts another, so that the key stays whatever else it has, and its
  // TTL. What is passed must outlive the record.
  void replace_element(const KeyRef& key, ElementKind kind, std::string_view id, const Element& by);
  // Adds to the number that an element of a hash or sorted set is, or makes it; `sum` is its value afterwards, as the
  // caller computed it. Both as add(). Precondition: as put_elements(), and the element is missing or a number.
  void add_to_element(const KeyRef& key, ElementKind kind, std::string_view id, const Number& addend,
                      std::string_view sum);
  // What Met bits (collection_form.h) the collection has, as far as it is known. Precondition: it exists.
  uint8_t met(const KeyRef& key);
  // A random number below that one, alike likely.
  uint64_t draw(uint64_t below);

  // A copy of bytes that lives as long as the record.
  std::string_view keep(std::string_view bytes) { return effects_.keep(bytes); }

  // --- reads that take several turns
  // While there is one for a key, commands that write to it wait, but for those that cannot (MULTI's wait as a whole).
  class Lock {
   public:
    Lock(Evaluation& evaluation, const KeyRef& key);
    ~Lock();
    Lock(const Lock&) = delete;
    bool holds(const KeyRef& key) const { return key.database == database_ && key.name == name_; }
    bool writer_waits = false;  // then no other reader begins

   private:
    Evaluation& evaluation_;
    const Database database_;
    const std::string name_;
  };
  // nullptr: not now, a writer waits for the key.
  std::unique_ptr<Lock> lock(const KeyRef& key);
  bool has_locks() const { return !locks_.empty(); }
  bool is_locked(const KeyRef& key) const;
  // Whether a write to the key has to wait for a reader. nullptr stands for all keys.
  bool waits_for_reader(const KeyRef* key);
  // The key is as the keyspace has it: neither a pending record nor this one has changed it.
  bool settled(const KeyRef& key) {
    const Sight& sight = see(key);
    if (stored_string_ && sight.long_string == &*stored_string_) return true;
    return sight.changed == nullptr && (!sight.whole || sight.state == &sight.decoded);
  }

  // --- keyspace notifications
  // What the command did to the key; published when its reply may leave. The name is a literal. "expired" and "new" are
  // said here, where a record removes an expired key or makes one.
  void notify(EventClass event_class, std::string_view event, const KeyRef& key) {
    if (!wants(event_class) || key.database >= kUserDatabases || conflicts_.refused()) return;
    events_.push_back({event_class, key.database, event, std::string(key.name)});
  }
  // "keymiss", if the key is not there: for a command that writes and has looked for this key to read it. Of commands
  // that only read the shard says it.
  void notify_if_missing(const KeyRef& key) {
    if (wants(EventClass::kKeyMiss) && !exists(key)) notify(EventClass::kKeyMiss, "keymiss", key);
  }
  bool wants(EventClass event_class) const { return (static_cast<uint32_t>(event_class) & wanted_events_) != 0; }
  // Classes of which events are kept, as bits.
  void want_events(uint32_t classes) { wanted_events_ = classes; }
  // Of this record so far.
  std::vector<Event>& events() { return events_; }

  // --- for the shard
  // Keys that were looked up, there or not, since the last call.
  struct Lookups {
    uint32_t hits = 0;
    uint32_t misses = 0;
  };
  Lookups take_lookups() { return std::exchange(lookups_, {}); }
  // The guard is asked before each key is read. nullptr: none.
  void set_guard(KeyGuard* guard) {
    guard_ = guard;
    forget();
  }
  // Something that it read was pending.
  bool saw_pending() const { return saw_pending_; }
  // Something that it saw or changed had not settled; the record's context covers it now.
  bool saw_unsettled() const { return saw_unsettled_; }
  // It may see or change any key.
  void see_unsettled() {
    if (unsettled_ != nullptr) settle();
  }
  ConflictResolver& conflicts() { return conflicts_; }
  Effects& effects() { return effects_; }
  lmdb_store::Keyspace& keyspace() { return keyspace_; }
  // Rows that reads met and that are not in memory; filled when a command returns kFetch.
  std::vector<lmdb_store::WantedRow>& missing_rows() { return missing_; }
  // Reads rows on this thread instead of asking for kFetch: for commands that cannot be run again (MULTI).
  void read_at_once(bool yes) { at_once_ = yes; }

 private:
  friend class VersionEditor;

  // What is known of one key; reads of the same key come in rows (exists, kind, string).
  struct Sight {
    const char* name = nullptr;  // of the key it is valid for
    size_t size = 0;
    Database database = 0;
    bool resident = true;
    bool exists = false;
    bool lingers = false;   // expired, hidden, and not removed by the record
    bool leftover = false;  // it does not exist, but something of it does: a TTL
    bool whole = false;     // state is what counts, else form, or collection_form
    bool collection = false;
    bool undecided = false;                // the type or the TTL may be a choice that conflicts_ has not been told of
    bool ordered = false;                  // reordered_ belongs to this key
    bool shown = false;                    // states
    ChangedCollection* changed = nullptr;  // a collection as pending records or this one leave it: its form, copied
    ElementKind kind = ElementKind::kString;
    int64_t expire_at_ms = kNeverExpires;
    lmdb_store::TableRow* row = nullptr;  // in memory, whatever the record does to it; nullptr if absent
    lmdb_store::StringForm form;
    lmdb_store::CollectionForm collection_form;
    std::optional<lmdb_store::InlineElements> small;  // collection_form's
    const KeyState* state = nullptr;
    ChangedString* long_string = nullptr;  // if set, it has the bytes, and `state` is only its outline
    KeyState decoded;                      // the row's, where it has to be decoded
    StateElements states;                  // state's
  };

  // A key that this record has changed and looked at again, as it leaves it.
  struct Changed {
    std::unique_ptr<ChangedCollection> collection;  // nullptr: it is no collection of one kind, but state
    std::unique_ptr<ChangedString> long_string;     // likewise
    KeyState state;
  };
  // The keys of a database at the last count, so that the next one looks only at those that changed since.
  struct Counted {
    Database database;
    uint64_t keys;
    absl::flat_hash_map<std::string_view, bool> exists;  // of what the record touches
    std::vector<std::string_view> touched;               // since
  };
  struct PlacedKey {
    uint64_t position;  // scan()'s
    std::string name;
  };
  // Keys of the record, by database and position.
  using ScanIndex = std::set<std::tuple<Database, uint64_t, std::string_view>>;

  lmdb_store::ElementsReader& elements(Sight& sight);
  lmdb_store::ElementsReader& ordered_elements(const KeyRef& key);
  std::string_view value(const KeyRef& key, const lmdb_store::ElementView& element, ElementKind kind);
  bool anchor_element(const KeyRef& key, const lmdb_store::ElementView& found, const Number& addend,
                      ElementEffect& effect);
  std::optional<TtlWrite> ttl_to_repeat(const Sight& sight) const;
  bool marks_origins() const { return replicated() && protocol_version_ >= kQuorumProtocol; }
  Origin origin(Origin wanted) const { return marks_origins() ? wanted : Origin::kUnmarked; }
  // As see(), for a command that depends on the key's type.
  const Sight& observe(const KeyRef& key) {
    if (see(key).undecided) [[unlikely]]
      decide_type_and_ttl(key);
    return sight_;
  }
  void decide_type_and_ttl(const KeyRef& key);
  static Hlc youngest(const Sight& sight);
  // Writes the key again with this record's timestamp. Returns false if it is too large for that.
  bool restamp(const KeyRef& key);
  const Sight& see(const KeyRef& key);
  void see_row(const KeyRef& key);
  void see_collection(const KeyRef& key, ChangedCollection& changed);
  void see_state(const KeyRef& key, const KeyState& state);
  void see_long_string(const KeyRef& key, ChangedString& string);
  std::unique_ptr<ChangedString> changed_string(const PendingKey* pending, const KeyEffect& effect);
  void see_changed(const KeyRef& key, const PendingKey* pending, const KeyEffect& effect);
  std::unique_ptr<ChangedCollection> changed_collection(const KeyRef& key, const PendingKey* pending,
                                                        const KeyEffect& effect);
  bool join_state(const PendingKey* pending, const KeyEffect& effect, KeyState& out);
  // All effects on keys go through these two, so that what this record has changed is kept up.
  void add_effect(const KeyRef& key, const ElementEffect& effect);
  void remove_whole(const KeyRef& key);
  // Whether add_effect() can take this add or splice. If not, the caller puts the whole value, which drops concurrent
  // increments. It may first turn the record's earlier amendments of the element into an assignment.
  bool prepare_amendment(const KeyRef& key, const ElementEffect& amend);
  bool change_state(KeyState& state, const ElementEffect& effect, bool again) const;
  void touch(const KeyRef& key) {
    look_for_unsettled(key);
    if (counted_ && counted_->database == key.database) counted_->touched.push_back(key.name);
  }
  void look_for_unsettled(const KeyRef& key) {
    if (unsettled_ != nullptr && unsettled_->contains(key.hash)) [[unlikely]]
      settle();
  }
  void settle();
  lmdb_store::FoundRow find_row(const KeyRef& key);
  bool existed(const KeyRef& key);
  std::vector<PlacedKey> touched_keys(Database database, uint64_t from, uint64_t end, size_t count);
  bool is_touched(Database database, std::string_view name);
  bool in_keyspace(const KeyRef& key, bool cleared);
  Lookup random_pending_key(Database database, std::string_view& key);
  void hide_if_expired(const KeyRef& key, bool expired);
  void remove_expired(const KeyRef& key);
  bool read(const lmdb_store::TableRow& row, KeyState& out);
  bool read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out);
  const ElementState* text(const Sight& sight) const { return sight.state->find(ElementKind::kString); }
  RecordHead head() const { return {dot_, stamp_, *context_}; }
  void forget() { sight_.name = nullptr; }
  void put_string(const KeyRef& key, std::string_view value, Origin written_by = Origin::kUnmarked);
  void put_collection(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  void put_expiry(const KeyRef& key, int64_t expire_at_ms, std::optional<Hlc> stamp);
  void repeat_expiry(const KeyRef& key, const Sight& sight);
  void begin_life(const KeyRef& key, const Sight& sight);
  void notice_replacement(const KeyRef& key);
  // The version that an amend changes; number 0 if the model wants a put.
  Dot anchor(const Sight& sight, bool for_splice) const;
  std::string& scratch() { return scratch_.emplace_back(); }

  lmdb_store::Keyspace& keyspace_;
  KeyUsage* usage_ = nullptr;
  ProtocolVersion protocol_version_ = kNewestProtocol;
  PendingKeys* pending_keys_ = nullptr;
  PendingKeys* pending_ = nullptr;  // of this record
  KeyGuard* guard_ = nullptr;
  bool saw_pending_ = false;
  const UnsettledKeys* unsettled_keys_ = nullptr;
  const UnsettledKeys* unsettled_ = nullptr;  // of this record, until it has met one of them
  bool saw_unsettled_ = false;
  Effects effects_;
  absl::flat_hash_map<std::pair<Database, std::string_view>, Changed> changed_;
  std::optional<Counted> counted_;
  std::optional<ScanIndex> scan_index_;  // as of the last scan
  Dot dot_;
  Hlc stamp_;
  const Clock* context_ = nullptr;
  bool strong_ = true;
  bool keeps_expired_ = false;
  bool use_ = true;
  Damage damage_ = Damage::kNone;
  bool at_once_ = false;
  int64_t now_ms_ = 0;
  uint64_t draws_ = 0;
  Sight sight_;
  std::optional<ChangedString> stored_string_;  // sight_'s, if nothing has changed it
  ConflictResolver conflicts_;
  std::optional<OverlayElements> reordered_;  // a sorted set with the scores that its policy chooses
  Lookups lookups_;
  uint32_t wanted_events_ = 0;
  std::vector<Event> events_;
  std::vector<lmdb_store::WantedRow> missing_;
  std::vector<Lock*> locks_;
  std::string joined_;               // a value that value_of() had to put together, until the next one
  std::deque<std::string> scratch_;  // what reads had to put together, until the next begin()
  std::vector<lmdb_store::ScannedKey> scanned_;
};

}  // namespace capstan
