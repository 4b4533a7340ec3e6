// The large collections that have pages in memory, by generation. It counts their memory, evicts their pages, and
// hands the dirty ones to flush jobs.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "lmdb-store/collections/collection.h"
#include "lmdb-store/keyspace/discarded.h"
#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class CollectionCache {
 public:
  // `cache_bytes` also limits the pages that a walk through one collection keeps.
  CollectionCache(Store& store, uint64_t cache_bytes) : store_(store), cache_bytes_(cache_bytes) {}
  void set_cache_bytes(uint64_t bytes);

  // A large collection's elements, for reading. Missing pages are read on this thread. The result is valid until the
  // next record, eviction or end of a flush.
  Collection& pages(const CollectionForm& form, uint64_t sort_key);
  // Like pages(), but the caller calls account() when it has loaded or changed pages.
  Collection& open(const CollectionForm& form, uint64_t sort_key) { return *entry_for(form, sort_key).collection; }
  // An empty, dirty collection. The caller calls account() when it has filled it.
  Collection& create(ElementKind kind, uint64_t generation, uint64_t sort_key);
  // Updates the byte counts and the list of dirty collections. Precondition: the collection is cached.
  void account(uint64_t generation) { account(*find(generation)); }
  // Returns nullptr if the collection has nothing in memory.
  Collection* cached(uint64_t generation);
  // Visits all elements, without adding the collection to the cache.
  void visit(const CollectionForm& form, absl::FunctionRef<void(const ElementView&)> visitor) const;

  // Forgets a collection that no key row refers to any more. The flush of that row erases its pages from LMDB.
  void drop(uint64_t generation);
  // Dropping all databases visits no collection.
  void drop_databases(DatabaseSet databases);
  // Whether a collection's measured size is remembered when its pages are evicted.
  void keep_sizes(bool keep);

  // Adds the dirty collections of the job's buckets to it.
  void begin_flush(FlushJob& job);
  // Marks a slice of the finished job's pages clean, or dirty again. Returns true if more are left.
  bool finish_flush(const FlushJob& job);

  uint64_t memory_bytes() const { return memory_bytes_; }
  // Of deleted collections that are not freed yet, which memory_bytes() leaves out. It visits each of them.
  uint64_t dropped_bytes() const;
  uint64_t dirty_bytes() const { return dirty_bytes_; }
  uint64_t dirty_bytes_in(size_t bucket) const;
  // An estimate of the dirty pages that take the place of stored ones.
  uint64_t replaced_pages() const;
  // An estimate of the pages in memory.
  uint64_t page_count() const { return memory_bytes_ / LeafPage::kMaxBytes + entries_.size(); }
  // An estimate of the pages added since the last call.
  uint64_t take_added();
  // Looks at about `pages` pages, and frees clean, unused ones while memory_bytes() exceeds `max_bytes`. Returns
  // whether memory_bytes() has shrunk.
  bool evict(size_t pages, uint64_t max_bytes);
  // Frees about `pages` pages of dropped collections. Returns true if more are left.
  bool free_dropped(size_t pages);

 private:
  struct Entry {
    static constexpr size_t kClean = SIZE_MAX;

    Database database = 0;
    std::unique_ptr<Collection> collection;
    uint64_t memory_bytes = 0;    // its share of memory_bytes_
    uint64_t dirty_bytes = 0;     // its share of dirty_bytes_
    size_t dirty_index = kClean;  // in its bucket of dirty_

    uint64_t current_bytes() const;
  };
  using Entries = std::map<uint64_t, Entry>;
  struct KeptSize {
    Database database = 0;
    CollectionSize size;
  };
  using KeptSizes = absl::btree_map<uint64_t, KeptSize>;

  Entry* find(uint64_t generation);
  Entry& entry_for(const CollectionForm& form, uint64_t sort_key);
  Entry& add(std::unique_ptr<Collection> collection, uint64_t sort_key);
  Entry& add_stored(const CollectionForm& form, uint64_t sort_key);
  void account(Entry& entry);
  void account_last_read();
  std::unique_ptr<Collection> remove(Entries::iterator at);
  void release(std::unique_ptr<Collection> collection);
  void drop_all();

  Store& store_;
  uint64_t cache_bytes_;
  Entries entries_;
  Entry* recent_ = nullptr;                      // the last result of find(), usually the next one too
  std::map<size_t, std::vector<Entry*>> dirty_;  // by the bucket of the key row
  std::vector<Collection*> flushing_;            // in the order of FlushJob::collections
  size_t finished_ = 0;                          // where finish_flush() continues in flushing_
  std::vector<std::unique_ptr<Collection>> dropped_;
  std::vector<std::unique_ptr<Collection>> dropped_in_flush_;  // they join dropped_ when the job has finished
  KeptSizes kept_sizes_;                                       // of evicted collections, by generation
  Discarded<Entries> discarded_;
  Discarded<KeptSizes> discarded_sizes_;
  bool keeps_sizes_ = false;
  uint64_t next_to_evict_ = 0;  // a generation
  uint64_t last_read_ = 0;      // the generation that pages() returned last; 0: none
  uint64_t memory_bytes_ = 0;
  uint64_t dirty_bytes_ = 0;
  uint64_t discarded_bytes_ = 0;  // of discarded_
  uint64_t added_pages_ = 0;
};

}  // namespace capstan::lmdb_store
