// A collection as records leave it that are not applied yet: a leader's pending ones, or the one under construction.
// Only what they change is kept; the rest stays where it is, however large the collection. Belongs to the shard's
// worker.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/key_state.h"
#include "server/eval/overlay_elements.h"

namespace capstan {

class ChangedCollection {
 public:
  // keyspace: what is applied; outlives it.
  ChangedCollection(lmdb_store::Keyspace& keyspace, uint64_t key_hash) : keyspace_(keyspace), key_hash_(key_hash) {}
  ChangedCollection(const ChangedCollection&) = delete;

  // Before the first change: what it is without them. No call: there is no such key.
  void begin(const lmdb_store::CollectionForm& below);
  // What lies below, for the calls that follow: the key's row, or another's elements and their number.
  void lay_over(lmdb_store::TableRow* row);
  void lay_over(lmdb_store::ElementsReader& below, uint64_t size);

  // Joins a record's effect. False: it makes something else of the key than a collection of one kind (or what is left
  // of one), and nothing was done.
  bool apply(const KeyEffect& effect, const RecordHead& head);
  // The record that was joined has another effect on that element, or on the TTL, than it had (Effects). False as
  // above.
  bool change(const ElementEffect& effect, const RecordHead& head);
  // The row has the record now.
  void applied(const KeyEffect& effect, uint64_t number);

  bool exists() const { return form_.count > 0; }
  // As CollectionForm: count, digest, TTL, kind.
  const lmdb_store::CollectionForm& form() const { return form_; }
  OverlayElements& elements() { return *elements_; }
  size_t changes() const { return elements_ ? elements_->changes() : 0; }
  KeyState state();

 private:
  bool begin_life(const KeyEffect& effect, const RecordHead& head, std::optional<ElementKind> kind);
  void keep_ttl();

  lmdb_store::Keyspace& keyspace_;
  const uint64_t key_hash_;
  lmdb_store::CollectionForm form_;
  std::string ttl_;  // form_.ttl's value
  std::optional<OverlayElements> elements_;
  // What the key was below, and its TTL there.
  std::optional<lmdb_store::ElementView> ttl_below_;
  std::string ttl_value_below_;
  uint64_t life_since_ = 0;  // the record that it came to be with; 0: it was there
  lmdb_store::CollectionForm row_;
  std::optional<lmdb_store::InlineElements> small_;  // row_'s
};

}  // namespace capstan
