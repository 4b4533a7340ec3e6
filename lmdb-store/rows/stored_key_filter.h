// A Bloom filter of the sort keys in LMDB, which saves the read that a new key would cost. A walk builds it in key
// order (filter_builder.h), and the part behind the walk is usable at once. Keys are never removed. A full filter stays
// in use while the next one is built.
//
// A false "absent" would lose data. So the owner adds every key that a flush has written, before its row can leave
// memory, and resets the filter if the file changes in any other way.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <memory>
#include <optional>
#include <span>

namespace capstan::lmdb_store {

class StoredKeyFilter {
 public:
  static constexpr uint64_t kEnd = UINT64_MAX;  // of the walk

  bool is_active() const { return memory_bytes() != 0; }
  bool is_complete() const { return complete_.size != 0; }
  uint64_t memory_bytes() const { return (complete_.size + next_.size) * sizeof(uint64_t); }
  // True only if LMDB has no row with this sort key.
  bool excludes(uint64_t sort_key) const { return (sort_key < walked_ ? next_ : complete_).excludes(sort_key); }
  void add(uint64_t sort_key) {
    complete_.add(sort_key);
    next_.add(sort_key);
  }
  void reset();

  // Begins a new filter for so many keys, if one is needed and fits. Returns the sort key from which its walk goes on.
  std::optional<uint64_t> plan_walk(uint64_t keys, uint64_t max_bytes);
  // LMDB had no other keys from there to before `end`, at some time after plan_walk(). Does nothing after a reset().
  void add_walked(std::span<const uint64_t> sort_keys, uint64_t end);

 private:
  // All bits of a key lie in one word, so that it costs one cache miss.
  struct Bits {
    std::unique_ptr<uint64_t, decltype(&std::free)> words{nullptr, &std::free};
    uint64_t size = 0;  // 0: it excludes nothing
    uint64_t keys = 0;

    bool excludes(uint64_t sort_key) const;
    void add(uint64_t sort_key);
  };

  Bits complete_;
  Bits next_;
  uint64_t walked_ = 0;
};

}  // namespace capstan::lmdb_store
