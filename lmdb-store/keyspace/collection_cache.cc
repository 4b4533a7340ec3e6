#include "lmdb-store/keyspace/collection_cache.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace capstan::lmdb_store {

namespace {

uint64_t pages_in(uint64_t bytes) { return bytes / LeafPage::kMaxBytes + 1; }

}  // namespace

uint64_t CollectionCache::Entry::current_bytes() const {
  return sizeof(Entries::value_type) + collection->memory_bytes();
}

void CollectionCache::set_cache_bytes(uint64_t bytes) {
  cache_bytes_ = bytes;
  for (auto& [generation, entry] : entries_) entry.collection->set_most_bytes(bytes);
}

CollectionCache::Entry* CollectionCache::find(uint64_t generation) {
  if (recent_ != nullptr && recent_->collection->generation() == generation) return recent_;
  const auto found = entries_.find(generation);
  return found == entries_.end() ? nullptr : recent_ = &found->second;
}

Collection* CollectionCache::cached(uint64_t generation) {
  Entry* const entry = find(generation);
  return entry != nullptr ? entry->collection.get() : nullptr;
}

CollectionCache::Entry& CollectionCache::add(std::unique_ptr<Collection> collection, uint64_t sort_key) {
  Entry& entry = entries_[collection->generation()];
  entry.database = sort_key_database(sort_key);
  entry.collection = std::move(collection);
  entry.collection->set_most_bytes(cache_bytes_);
  return entry;
}

CollectionCache::Entry& CollectionCache::entry_for(const CollectionForm& form, uint64_t sort_key) {
  Entry* const known = find(form.generation);
  return known != nullptr ? *known : add_stored(form, sort_key);
}

[[gnu::noinline]] CollectionCache::Entry& CollectionCache::add_stored(const CollectionForm& form, uint64_t sort_key) {
  Entry& entry = add(std::make_unique<Collection>(store_, form, DirtySet::bucket_of(sort_key)), sort_key);
  if (auto kept = kept_sizes_.extract(form.generation)) entry.collection->size() = std::move(kept.mapped().size);
  account(entry);
  return entry;
}

Collection& CollectionCache::create(ElementKind kind, uint64_t generation, uint64_t sort_key) {
  return *add(std::make_unique<Collection>(store_, kind, generation, DirtySet::bucket_of(sort_key)), sort_key)
              .collection;
}

[[gnu::flatten]] Collection& CollectionCache::pages(const CollectionForm& form, uint64_t sort_key) {
  account_last_read();
  last_read_ = form.generation;
  return open(form, sort_key);
}

// The caller of pages() loads pages afterwards. They are counted at the next call, and before an eviction.
void CollectionCache::account_last_read() {
  Entry* const read = last_read_ != 0 ? find(std::exchange(last_read_, 0)) : nullptr;
  if (read != nullptr && read->memory_bytes != read->current_bytes()) account(*read);
}

void CollectionCache::visit(const CollectionForm& form, absl::FunctionRef<void(const ElementView&)> visitor) const {
  const auto found = entries_.find(form.generation);
  if (found != entries_.end()) return found->second.collection->visit(visitor);
  Collection stored(store_, form, 0);
  stored.set_most_bytes(cache_bytes_);
  stored.visit(visitor);
}

[[gnu::noinline]] void CollectionCache::account(Entry& entry) {
  const Collection& collection = *entry.collection;
  const uint64_t bytes = entry.current_bytes();
  if (bytes > entry.memory_bytes) added_pages_ += pages_in(bytes - entry.memory_bytes);
  memory_bytes_ += bytes - std::exchange(entry.memory_bytes, bytes);
  dirty_bytes_ += collection.dirty_bytes() - std::exchange(entry.dirty_bytes, collection.dirty_bytes());
  if (!collection.dirty() || entry.dirty_index != Entry::kClean) return;
  std::vector<Entry*>& bucket = dirty_[collection.bucket()];
  entry.dirty_index = bucket.size();
  bucket.push_back(&entry);
}

std::unique_ptr<Collection> CollectionCache::remove(Entries::iterator at) {
  Entry& entry = at->second;
  std::unique_ptr<Collection> collection = std::move(entry.collection);
  if (entry.dirty_index != Entry::kClean) {
    std::vector<Entry*>& bucket = dirty_[collection->bucket()];
    bucket.back()->dirty_index = entry.dirty_index;
    bucket[entry.dirty_index] = bucket.back();
    bucket.pop_back();
  }
  memory_bytes_ -= entry.memory_bytes;
  dirty_bytes_ -= entry.dirty_bytes;
  recent_ = nullptr;
  entries_.erase(at);
  return collection;
}

void CollectionCache::drop(uint64_t generation) {
  const auto found = entries_.find(generation);
  if (found == entries_.end()) {
    kept_sizes_.erase(generation);
    return;
  }
  release(remove(found));
}

// A few pages are freed at once, and the others by free_dropped().
void CollectionCache::release(std::unique_ptr<Collection> collection) {
  constexpr size_t kPagesAtOnce = 4;
  if (collection->flushing()) {
    dropped_in_flush_.push_back(std::move(collection));
  } else if (collection->drop(kPagesAtOnce)) {
    dropped_.push_back(std::move(collection));
  }
}

void CollectionCache::drop_all() {
  discarded_.take(entries_);
  discarded_sizes_.take(kept_sizes_);
  dirty_.clear();
  recent_ = nullptr;
  discarded_bytes_ += memory_bytes_;
  memory_bytes_ = dirty_bytes_ = 0;
}

void CollectionCache::drop_databases(DatabaseSet databases) {
  if (databases.all()) return drop_all();
  std::vector<uint64_t> generations;
  for (const auto& [generation, entry] : entries_) {
    if (databases[entry.database]) generations.push_back(generation);
  }
  for (const uint64_t generation : generations) drop(generation);
  absl::erase_if(kept_sizes_, [&](const auto& kept) { return databases.test(kept.second.database); });
}

void CollectionCache::keep_sizes(bool keep) {
  if (std::exchange(keeps_sizes_, keep) && !keep) discarded_sizes_.take(kept_sizes_);
}

uint64_t CollectionCache::dirty_bytes_in(size_t bucket) const {
  const auto found = dirty_.find(bucket);
  if (found == dirty_.end()) return 0;
  uint64_t bytes = 0;
  for (const Entry* const entry : found->second) bytes += entry->dirty_bytes;
  return bytes;
}

uint64_t CollectionCache::replaced_pages() const {
  size_t samples_left = 1000;
  uint64_t pages = 0;
  uint64_t bytes = 1;
  for (const auto& [bucket, entries] : dirty_) {
    for (const Entry* const entry : entries) {
      if (samples_left-- == 0) return pages * dirty_bytes_ / bytes;
      pages += entry->collection->replaced_pages();
      bytes += entry->dirty_bytes;
    }
  }
  return pages;
}

void CollectionCache::begin_flush(FlushJob& job) {
  const auto begin = dirty_.lower_bound(job.first_bucket);
  const auto end = dirty_.lower_bound(job.first_bucket + job.buckets.size());
  for (auto bucket = begin; bucket != end; ++bucket) {
    for (Entry* const entry : bucket->second) {
      job.bytes += entry->dirty_bytes;
      job.page_bytes += entry->dirty_bytes;
      job.collections.push_back(entry->collection->begin_flush());
      flushing_.push_back(entry->collection.get());
      account(*entry);
      entry->dirty_index = Entry::kClean;
    }
  }
  dirty_.erase(begin, end);
  finished_ = 0;
}

bool CollectionCache::finish_flush(const FlushJob& job) {
  constexpr size_t kSlicePages = 2'000;
  for (; finished_ < flushing_.size(); ++finished_) {
    Collection& collection = *flushing_[finished_];
    if (collection.finish_flush(job.collections[finished_], job.result().ok(), kSlicePages)) return true;
    const auto found = entries_.find(collection.generation());
    if (found != entries_.end()) account(found->second);
  }
  flushing_.clear();
  std::move(dropped_in_flush_.begin(), dropped_in_flush_.end(), std::back_inserter(dropped_));
  dropped_in_flush_.clear();
  return false;
}

uint64_t CollectionCache::take_added() {
  account_last_read();
  return std::exchange(added_pages_, 0);
}

bool CollectionCache::evict(size_t pages, uint64_t max_bytes) {
  const uint64_t total_before = memory_bytes_;
  auto at = entries_.lower_bound(next_to_evict_);
  for (size_t left = entries_.size(); left > 0 && pages > 0 && memory_bytes_ > max_bytes; --left) {
    if (at == entries_.end()) at = entries_.begin();
    const auto current = at++;
    Entry& entry = current->second;
    const uint64_t before = entry.memory_bytes;
    entry.collection->evict(pages);
    account(entry);
    pages -= std::min<uint64_t>(pages, pages_in(before - entry.memory_bytes));
    if (!entry.collection->idle()) continue;
    CollectionSize& size = entry.collection->size();
    if (size.complete ? keeps_sizes_ : size.in_progress())
      kept_sizes_[current->first] = {entry.database, std::move(size)};
    remove(current);
  }
  next_to_evict_ = at == entries_.end() ? 0 : at->first;
  return memory_bytes_ < total_before;
}

uint64_t CollectionCache::dropped_bytes() const {
  uint64_t bytes = discarded_bytes_;
  for (const auto& collection : dropped_) bytes += collection->memory_bytes();
  for (const auto& collection : dropped_in_flush_) bytes += collection->memory_bytes();
  return bytes;
}

bool CollectionCache::free_dropped(size_t pages) {
  bool more = discarded_.free(pages, [this](auto& entry) {
    discarded_bytes_ -= entry.second.memory_bytes;
    release(std::move(entry.second.collection));
  });
  more |= discarded_sizes_.free(pages);
  for (; !dropped_.empty() && pages > 0; dropped_.pop_back()) {
    Collection& collection = *dropped_.back();
    const uint64_t bytes = collection.memory_bytes();
    if (collection.drop(pages)) return true;
    pages -= std::min<uint64_t>(pages, pages_in(bytes));
  }
  return more || !dropped_.empty();
}

}  // namespace capstan::lmdb_store
