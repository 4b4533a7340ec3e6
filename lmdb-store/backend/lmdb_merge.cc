#include "lmdb-store/backend/lmdb_merge.h"

#include <utility>

#include "lmdb-store/backend/lmdb_transactions.h"

namespace capstan::lmdb_store {

LmdbMerge::LmdbMerge(LmdbEnvironment& source, MergeOptions options) : source_(source), options_(std::move(options)) {
  CHECK(source.has_checksums());
}

LmdbMerge::~LmdbMerge() = default;

WriteBatch& LmdbMerge::batch() { return *batch_; }

Result<> LmdbMerge::begin() {
  const Result<StoreStatistics> sizes = source_.statistics();
  if (!sizes) return sizes.error();
  sizes_ = *sizes;
  auto rewrite = LmdbRewrite::begin(source_, options_.pace, std::move(options_.claim));
  if (!rewrite) return rewrite.error();
  rewrite_ = std::move(*rewrite);
  return begin_batch();
}

Result<> LmdbMerge::begin_batch() {
  if (options_.pace.is_cancelled()) return Error{ErrorCode::kInvalid, "the merge was interrupted"};
  auto begun = rewrite_->begin_batch(sizes_.used_bytes + options_.change_bytes);
  if (!begun) return begun.error();
  batch_.reset(static_cast<LmdbBatch*>(begun->release()));
  done_before_batch_ = done_bytes_;
  return {};
}

// Entries that are left out also count, so that a long series of them still shows progress and can be cancelled.
Result<> LmdbMerge::next_batch_if_full() {
  constexpr uint64_t kPageBytes = 4096;
  if (std::max(batch_->touched_pages() * kPageBytes, (done_bytes_ - done_before_batch_) / 4) < options_.batch_bytes)
    return {};
  if (Result<> done = batch_->commit(); !done) return done;
  if (Result<> done = rewrite_->write_back(); !done) return done;
  options_.on_progress(static_cast<double>(done_bytes_) /
                       static_cast<double>(sizes_.used_bytes + options_.change_bytes));
  return begin_batch();
}

Result<> LmdbMerge::merge(Table table, const Changes& changes) {
  constexpr uint64_t kReadBurst = 16;
  const auto view = source_.read_walkable();
  if (!view) return view.error();
  const TableStatistics& old = sizes_.tables[index_of(table)];
  const uint64_t entry_bytes = (old.leaf_pages + old.overflow_pages) * sizes_.page_bytes / (old.entries + 1);
  next_change_ = 0;
  if (changes.count > 0) changes.get_key(0, change_key_);
  Result<> result;
  uint64_t spent = 0;
  const auto entry = [&](std::string_view key, std::string_view stored) {
    if (const uint64_t cost = (*view)->disk_cost(); cost >= spent + kReadBurst)
      options_.pace.spend(cost - std::exchange(spent, cost));
    done_bytes_ += entry_bytes;
    if (Result<> done = merge_entry(table, changes, key, stored); !done) result = std::move(done);
    return result.ok();
  };
  const auto damage = [this](std::string_view) { source_.fail_damaged(source_.data_path() + " is damaged"); };
  (*view)->walk(table, {}, {.entry = entry, .damage = damage, .wants_stored = true});
  while (result && next_change_ < changes.count) result = write_change(changes, std::nullopt);
  return result;
}

Result<> LmdbMerge::merge_entry(Table table, const Changes& changes, std::string_view key, std::string_view stored) {
  while (next_change_ < changes.count && change_key_ <= key) {
    if (change_key_ == key) return write_change(changes, decode_stored(source_, table, key, stored, buffer_));
    if (Result<> done = write_change(changes, std::nullopt); !done) return done;
  }
  if (!LmdbRewrite::is_written_by_target(table, key) && !(changes.drops && changes.drops(key))) {
    if (Result<> done = batch_->put_stored(table, key, stored); !done) return done;
  }
  return next_batch_if_full();
}

Result<> LmdbMerge::write_change(const Changes& changes, OldValue old) {
  if (Result<> done = changes.write(next_change_, old, *batch_); !done) return done;
  done_bytes_ += changes.bytes / changes.count;
  if (++next_change_ < changes.count) {
    changes.get_key(next_change_, buffer_);
    CHECK(buffer_ > change_key_, "the changes of a merge are out of order");
    change_key_.swap(buffer_);
  }
  return next_batch_if_full();
}

Result<> LmdbMerge::install() {
  if (Result<> done = batch_->commit(); !done) return done;
  batch_.reset();
  return rewrite_->install(LmdbRewrite::Damage::kKeep);
}

}  // namespace capstan::lmdb_store
