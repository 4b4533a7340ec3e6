// Finds an element's effect in a record. An entry holds only a hash and two positions, so the index is small, and
// growing it reads no ids.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/hash.h"
#include "quorum/model/record.h"

namespace capstan {

// In all functions, `key` is a position in `record.keys`, and `position` is one in that key's elements.
class ElementIndex {
 public:
  void add(const Record& record, size_t key, size_t position) { entries_.insert(entry(record, key, position)); }
  void remove(const Record& record, size_t key, size_t position) { entries_.erase(entry(record, key, position)); }

  // Returns the position, or -1 if the element is not indexed.
  ptrdiff_t find(const Record& record, size_t key, ElementKind kind, std::string_view id) const {
    const auto found = entries_.find(Lookup{hash(key, kind, id), key, record.keys[key], kind, id});
    return found == entries_.end() ? -1 : static_cast<ptrdiff_t>(found->position);
  }

  // As find(), but it indexes a missing element under the key's next position. The caller must append it there.
  ptrdiff_t find_or_add(const Record& record, size_t key, ElementKind kind, std::string_view id) {
    const Lookup lookup{hash(key, kind, id), key, record.keys[key], kind, id};
    const auto next = static_cast<uint32_t>(lookup.effects.elements.size());
    const auto add_entry = [&](const auto& construct) {
      construct(Entry{lookup.hash, static_cast<uint32_t>(key), next});
    };
    const uint32_t position = entries_.lazy_emplace(lookup, add_entry)->position;
    return position == next ? -1 : static_cast<ptrdiff_t>(position);
  }
  void reserve_more(size_t count) { entries_.reserve(entries_.size() + count); }

  size_t memory_bytes() const { return entries_.capacity() * (sizeof(Entry) + 1); }
  void clear() {
    if (!entries_.empty()) entries_.clear();
  }

 private:
  struct Entry {
    uint64_t hash;
    uint32_t key;
    uint32_t position;
  };
  struct Lookup {
    uint64_t hash;
    size_t key;
    const KeyEffect& effects;
    ElementKind kind;
    std::string_view id;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(const Entry& entry) const { return entry.hash; }
    size_t operator()(const Lookup& lookup) const { return lookup.hash; }
  };
  struct Equal {
    using is_transparent = void;
    bool operator()(const Entry& a, const Entry& b) const { return a.key == b.key && a.position == b.position; }
    bool operator()(const Entry& entry, const Lookup& lookup) const {
      if (entry.hash != lookup.hash || entry.key != lookup.key) return false;
      const ElementEffect& element = lookup.effects.elements[entry.position];
      return element.kind == lookup.kind && element.id == lookup.id;
    }
  };

  static uint64_t hash(size_t key, ElementKind kind, std::string_view id) {
    return mix64(hash64(id), key * kElementKinds + static_cast<size_t>(kind));
  }
  static Entry entry(const Record& record, size_t key, size_t position) {
    const ElementEffect& element = record.keys[key].elements[position];
    return {hash(key, element.kind, element.id), static_cast<uint32_t>(key), static_cast<uint32_t>(position)};
  }

  absl::flat_hash_set<Entry, Hash, Equal> entries_;
};

}  // namespace capstan
