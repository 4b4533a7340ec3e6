// The rules of the data model that writes of all types share: creating a key, carrying its TTL along, marking a
// version's origin, and choosing between an amendment and a put (docs/internals/model.md, "Expiry" and "Counters").
//
// A write is a sequence of these steps, followed by KeyView::invalidate(). Names, ids and values are borrowed.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "server/eval/key_view.h"

namespace capstan {

class KeyWriter {
 public:
  KeyWriter(lmdb_store::Keyspace& keyspace, WriteSet& writes, const Dependencies& dependencies, Notifier& notifier,
            ChangedKeys& changes, KeyView& view)
      : keyspace_(keyspace),
        writes_(writes),
        dependencies_(dependencies),
        notifier_(notifier),
        changes_(changes),
        view_(view) {}

  bool marks_origins() const { return dependencies_.replicated(); }
  Origin origin(Origin wanted) const { return marks_origins() ? wanted : Origin::kUnmarked; }

  // --- before a put
  // Removes the remains of an earlier key of this name, and reports the event "new".
  void create(const KeyRef& key, const LoadedKey& loaded);
  // Puts the TTL again with its original timestamp, so that a concurrent DEL cannot leave new elements without one.
  void repeat_ttl(const KeyRef& key, const LoadedKey& loaded);
  void prepare_put(const KeyRef& key, const LoadedKey& loaded) {
    loaded.exists ? repeat_ttl(key, loaded) : create(key, loaded);
  }
  // Reports "expired" and "new" for a key that is about to be overwritten. It is loaded only if events are wanted.
  void prepare_overwrite(const KeyRef& key) {
    if (notifier_.classes() != 0) create_if_missing(key);
  }
  std::optional<TtlWrite> ttl_to_repeat(const LoadedKey& loaded) const;

  // --- puts
  void charge_elements(const KeyRef& key, std::span<const Element> elements) {
    uint64_t bytes = key.name.size();
    for (const Element& element : elements) bytes += element.id.size() + element.value.size();
    writes_.memory.charge_write(bytes, elements.size());
  }
  void put_string(const KeyRef& key, std::string_view value, Origin written_by = Origin::kUnmarked);
  // Returns the number of distinct ids that the write set had not put before. The caller charges the elements.
  uint64_t put_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // Fills a key that the write set has just removed. Like a SET, this overrides an earlier concurrent TTL.
  void put_collection(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // `timestamp` replaces the record's own.
  void put_ttl(const KeyRef& key, int64_t expire_at_ms, std::optional<Hlc> timestamp = std::nullopt);

  // --- amendments
  // Return the dot of the string's version that an increment or a splice would amend. Only some versions can be
  // spliced; for the others the number is 0.
  Dot string_anchor(const LoadedKey& loaded) const;
  Dot splice_anchor(const LoadedKey& loaded) const;
  // Whether ChangedKeys::add() can take this add or splice. If not, the caller puts the whole value, which drops
  // concurrent increments. It may first turn the record's earlier amendments of the element into an assignment.
  bool prepare_amendment(const KeyRef& key, const ElementEffect& amendment);

 private:
  void create_if_missing(const KeyRef& key);

  lmdb_store::Keyspace& keyspace_;
  WriteSet& writes_;
  const Dependencies& dependencies_;
  Notifier& notifier_;
  ChangedKeys& changes_;
  KeyView& view_;
};

}  // namespace capstan
