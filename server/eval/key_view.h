// Shows one key at a time through three layers: the applied keyspace, the leader's pending records, and the write set.
// It hides expired keys, and at STRONG adds their removal to the write set (docs/internals/model.md, "Expiry").
//
// A command usually reads one key several times, so the last key stays loaded. It is recognised by the address of its
// name. Call invalidate() after changing the key, or when that address may be reused.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "lmdb-store/collections/inline_elements.h"
#include "server/eval/changed_keys.h"
#include "server/eval/lookup.h"
#include "server/eval/notifier.h"
#include "server/eval/state_elements.h"

namespace capstan {

// A key has one of three representations: `state` if is_decoded, `collection_form` if is_collection, and otherwise
// `string_form`.
struct LoadedKey {
  bool exists = false;
  bool hidden = false;          // the key has expired, and the write set does not remove it
  bool has_only_ttl = false;    // the key does not exist, but a TTL is left of it
  bool fields_expired = false;  // the key is a hash that has expired with its last field
  bool is_decoded = false;
  bool is_collection = false;
  ElementKind kind = ElementKind::kString;
  int64_t expire_at_ms = kNeverExpires;
  int64_t first_deadline_ms = kNeverExpires;  // of a hash: no field expires earlier
  ChangedCollection* changed = nullptr;       // set if pending records or the write set have changed the collection
  ChangedString* long_string = nullptr;       // if set, it has the bytes, and `state` is only an outline
  lmdb_store::TableRow* row = nullptr;        // the applied row, without the upper layers; nullptr if there is none
  const KeyState* state = nullptr;            // without outlived strings (quorum/model/outlived.h)
  lmdb_store::StringForm string_form;
  lmdb_store::CollectionForm collection_form;
  // The targets of `state` and `long_string` if no upper layer has changed the key.
  KeyState row_state;
  std::optional<ChangedString> row_string;

  // Whether neither a pending record nor the write set has changed the key.
  bool is_applied() const {
    if (row_string && long_string == &*row_string) return true;
    return changed == nullptr && (!is_decoded || state == &row_state);
  }
  // Precondition: the key is a decoded string.
  const Versions& string_versions() const { return state->find(ElementKind::kString)->versions; }
};

class KeyView {
 public:
  KeyView(lmdb_store::Keyspace& keyspace, WriteSet& writes, RowReader& rows, Dependencies& dependencies,
          ConflictResolver& conflicts, Notifier& notifier, ChangedKeys& changes)
      : keyspace_(keyspace),
        writes_(writes),
        rows_(rows),
        dependencies_(dependencies),
        conflicts_(conflicts),
        notifier_(notifier),
        changes_(changes) {}

  // The next load() overwrites the result. Throws lmdb_store::DamagedData and ColdData, and KeyBusy from the guard.
  const LoadedKey& load(const KeyRef& key) {
    if (!is_loaded(key)) load_anew(key, true);
    return key_;
  }
  // As load(), but if the key's row is only on disk, it adds that to RowReader::missing() and returns false.
  bool load_if_resident(const KeyRef& key) { return is_loaded(key) || load_anew(key, false); }
  // As load(), for a command that depends on the key's type or TTL. It reports conflicts of those to the resolver.
  const LoadedKey& load_resolved(const KeyRef& key) {
    load(key);
    if (unresolved_) [[unlikely]]
      resolve_type_and_ttl(key);
    return key_;
  }
  void invalidate() { name_ = nullptr; }

  // --- the loaded key, which must exist
  // Decodes the applied row.
  void decode_row(KeyState& out) { rows_.decode(*key_.row, out); }
  uint64_t element_count() const;
  lmdb_store::ElementsReader& elements();
  // As elements(), for a command that depends on their order, which the policy for conflicting scores decides.
  lmdb_store::ElementsReader& ordered_elements(const KeyRef& key);

  // Returns an element's versions without choosing among them, also for a type that is hidden.
  Versions versions(const KeyRef& key, ElementKind kind, std::string_view id);
  // Adds the removal of the loaded key, which has expired, to the write set.
  void remove_expired(const KeyRef& key);
  // Adds the removal of the loaded key's outlived strings. Call it before the TTL is replaced, which would revive them.
  void remove_outlived(const KeyRef& key);
  // Whether a command that meets something expired has to remove it.
  bool removes_expired() const { return writes_.strong && !keeps_expired_; }

  // --- for the shard
  LookupCounter& lookups() { return lookups_; }
  // The guard is asked before each key is loaded. It may be nullptr.
  void set_guard(KeyGuard* guard) {
    guard_ = guard;
    invalidate();
  }
  // Collections of other shards, by name, that stand in for stored keys until the write set removes them.
  using Guests = absl::flat_hash_map<std::string_view, ChangedCollection*>;
  void set_guests(const Guests* guests) {
    guests_ = guests;
    invalidate();
  }
  // While it is on, STRONG records hide expired keys without removing them, as weak ones do.
  void keep_expired(bool on) { keeps_expired_ = on; }

 private:
  bool is_loaded(const KeyRef& key) const {
    return name_ == key.name.data() && name_size_ == key.name.size() && database_ == key.database && name_ != nullptr;
  }
  bool load_anew(const KeyRef& key, bool must_read);
  lmdb_store::FoundRow find_row(const KeyRef& key, bool must_read);
  ChangedCollection* find_guest(const KeyRef& key) const;
  void load_row(const KeyRef& key);
  void load_pending(const KeyRef& key, const PendingKey& pending);
  void load_changed(const KeyRef& key, const KeyEffect& effect, const PendingKey* pending);
  void load_collection(const KeyRef& key, ChangedCollection& changed);
  void load_long_string(const KeyRef& key, ChangedString& string);
  void load_state(const KeyRef& key, const KeyState& state);
  void set_info(const lmdb_store::KeyInfo& info);
  void hide_if_expired(const KeyRef& key, bool expired);
  void hide_outlived(const KeyRef& key);
  void resolve_type_and_ttl(const KeyRef& key);

  lmdb_store::Keyspace& keyspace_;
  WriteSet& writes_;
  RowReader& rows_;
  Dependencies& dependencies_;
  ConflictResolver& conflicts_;
  Notifier& notifier_;
  ChangedKeys& changes_;
  KeyGuard* guard_ = nullptr;
  const Guests* guests_ = nullptr;
  bool keeps_expired_ = false;
  LookupCounter lookups_;

  // Which key is loaded; name_ is nullptr if none.
  const char* name_ = nullptr;
  size_t name_size_ = 0;
  Database database_ = 0;
  bool unresolved_ = false;          // the type or the TTL may be a choice that the resolver has not seen
  bool has_state_elements_ = false;  // state_elements_ shows this key
  bool has_reordered_ = false;       // reordered_ belongs to this key
  LoadedKey key_;
  std::vector<Dot> outlived_;  // of a decoded key that exists: the hidden versions of its string
  KeyState live_state_;        // the target of key_.state, if that hides versions of an upper layer
  std::optional<lmdb_store::InlineElements> inline_elements_;
  StateElements state_elements_;
  std::optional<OverlayElements> reordered_;  // a sorted set with the scores that its policy chooses
};

}  // namespace capstan
