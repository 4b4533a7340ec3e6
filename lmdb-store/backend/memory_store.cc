#include "lmdb-store/backend/memory_store.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "lmdb-store/backend/memory_table.h"
#include "lmdb-store/backend/store_rewrite.h"

namespace capstan::lmdb_store {
namespace {

using MemorySnapshot = std::array<std::shared_ptr<const MemoryTable>, kTables>;

StoreStatistics statistics_of(const MemorySnapshot& tables) {
  StoreStatistics all{.page_bytes = MemoryTable::kPageBytes};
  for (unsigned i = 0; i < kTables; ++i) {
    const TableStatistics& table = all.tables[i] = tables[i]->statistics();
    all.used_bytes += (table.branch_pages + table.leaf_pages + table.overflow_pages) * all.page_bytes;
  }
  return all;
}

// As in LmdbEnvironment: a cursor stands nowhere after a change, and ends before its view.
struct Uses {
  uint64_t changes = 0;
  unsigned cursors = 0;
};

class MemoryCursor final : public Cursor {
 public:
  MemoryCursor(const MemoryTable& table, Uses& uses) : table_(table), uses_(uses) { ++uses_.cursors; }
  MemoryCursor(const MemoryCursor&) = delete;
  ~MemoryCursor() override { --uses_.cursors; }

  bool seek(std::string_view key) override { return stand(table_.seek(key)); }
  bool last() override { return stand(table_.last()); }
  bool next() override { return stand(table_.next(position())); }
  bool previous() override { return stand(table_.previous(position())); }
  std::string_view key() const override { return position().entry->first; }
  std::string_view value() const override { return position().entry->second; }

 private:
  bool stand(const std::optional<MemoryTable::Position>& at) {
    at_ = at;
    changes_ = uses_.changes;
    return at.has_value();
  }
  MemoryTable::Position position() const {
    CHECK(at_ && changes_ == uses_.changes, "a cursor that stands nowhere");
    return *at_;
  }

  const MemoryTable& table_;
  Uses& uses_;
  std::optional<MemoryTable::Position> at_;
  uint64_t changes_ = 0;
};

class MemoryView final : public WalkableView {
 public:
  MemoryView(MemorySnapshot snapshot, RecentEntries& recent) : snapshot_(std::move(snapshot)), recent_(recent) {}
  ~MemoryView() override { CHECK(uses_.cursors == 0, "a cursor outlives its view"); }

  std::optional<std::string_view> get(Table table, std::string_view key) override {
    recent_.add(table, key);
    return snapshot_[index_of(table)]->get(key);
  }
  bool is_cached(Table table, std::string_view key) override { return recent_.contains(table, key); }
  std::unique_ptr<Cursor> cursor(Table table) override {
    return std::make_unique<MemoryCursor>(*snapshot_[index_of(table)], uses_);
  }
  bool walk(Table table, std::string_view from, const TableVisitor& visitor) override {
    const std::unique_ptr<Cursor> entries = cursor(table);
    for (bool more = entries->seek(from); more; more = entries->next()) {
      if (!visitor.entry(entries->key(), entries->value())) return false;
    }
    return true;
  }

 private:
  const MemorySnapshot snapshot_;
  RecentEntries& recent_;
  Uses uses_;
};

}  // namespace

// ---- the page cache

void RecentEntries::add(Table table, std::string_view key) {
  const uint64_t hash = hash64(key) + index_of(table);
  const std::lock_guard lock(mutex_);
  if (std::ranges::contains(hashes_, hash)) return;
  ++misses_;
  if (hashes_.size() == kEntries) hashes_.pop_front();
  hashes_.push_back(hash);
}

void RecentEntries::clear() {
  const std::lock_guard lock(mutex_);
  hashes_.clear();
}

bool RecentEntries::contains(Table table, std::string_view key) const {
  const uint64_t hash = hash64(key) + index_of(table);
  const std::lock_guard lock(mutex_);
  return std::ranges::contains(hashes_, hash);
}

// ---- files

class MemoryFile {
 public:
  explicit MemoryFile(MemoryDirectory::Allocate allocate) : allocate_(std::move(allocate)) {
    tables_.fill(std::make_shared<const MemoryTable>());
  }
  MemoryFile(const MemoryFile&) = delete;
  ~MemoryFile() { allocate_(-static_cast<int64_t>(bytes_)); }

  uint64_t bytes() const { return bytes_; }
  MemorySnapshot snapshot() {
    const std::lock_guard lock(mutex_);
    return tables_;
  }
  // The old state stays whole until the new one is, so the file needs room for the replaced pages too.
  Result<> commit(MemorySnapshot tables, uint64_t replaced_pages) {
    const uint64_t needed = statistics_of(tables).used_bytes + replaced_pages * MemoryTable::kPageBytes;
    if (needed > bytes_ && !allocate_(static_cast<int64_t>(needed - bytes_)))
      return Error{ErrorCode::kFull, "memory store: no space left on device"};
    bytes_ = std::max(bytes_.load(), needed);
    const std::lock_guard lock(mutex_);
    tables_ = std::move(tables);
    return {};
  }

 private:
  const MemoryDirectory::Allocate allocate_;
  std::atomic<uint64_t> bytes_{0};
  std::mutex mutex_;  // guards tables_
  MemorySnapshot tables_;
};

MemoryDirectory::MemoryDirectory(Allocate allocate)
    : allocate_(std::move(allocate)), file_(std::make_shared<MemoryFile>(allocate_)) {}

std::shared_ptr<MemoryFile> MemoryDirectory::file() {
  const std::lock_guard lock(mutex_);
  return file_;
}

void MemoryDirectory::replace_file(std::shared_ptr<MemoryFile> file) {
  const std::lock_guard lock(mutex_);
  file_.swap(file);
}

void MemoryDirectory::fail_commits(uint64_t after, ErrorCode code, uint64_t count) {
  failures_after_ = after;
  failure_code_ = code;
  failures_ = count;
}

Result<> MemoryDirectory::planned_outcome() {
  if (failures_ == 0) return {};
  if (failures_after_ > 0) {
    --failures_after_;
    return {};
  }
  --failures_;
  const Error error{failure_code_, "memory store: a planned failure"};
  if (error.code != ErrorCode::kFull) fatal_ = error;
  return error;
}

// ---- batches

class MemoryBatch final : public WriteBatch {
 public:
  explicit MemoryBatch(MemoryStore& store) : store_(store), tables_(store.content_->file()->snapshot()) {
    old_tables_ = tables_;
  }
  ~MemoryBatch() override { end(); }

  std::optional<std::string_view> get(Table table, std::string_view key) override {
    CHECK(!ended_);
    return tables_[index_of(table)]->get(key);
  }
  // Takes the table's copy at once, so that the cursor looks at what later changes change.
  std::unique_ptr<Cursor> cursor(Table table) override {
    CHECK(!ended_);
    return std::make_unique<MemoryCursor>(own_table(table), uses_);
  }

  Result<char*> reserve(Table table, std::string_view key, size_t size) override {
    CHECK(!ended_ && !key.empty() && key.size() <= kMaxKeyBytes);
    note_change(key.size() + size);
    return own_table(table).put(key, size);
  }

  Result<> erase(Table table, std::string_view key) override {
    if (!get(table, key)) return {};
    note_change(0);
    own_table(table).erase(key);
    return {};
  }

  uint64_t touched_pages() const override {
    return std::max((written_bytes_ + MemoryTable::kPageBytes - 1) / MemoryTable::kPageBytes, replaced_pages());
  }

  Result<> commit() override {
    CHECK(!ended_);
    MemoryDirectory& content = *store_.content_;
    Result<> done = content.planned_outcome();
    if (done) done = content.file()->commit(tables_, replaced_pages());
    if (done) ++content.commits_;
    store_.size_bytes_ = content.file()->bytes();
    end();
    return done;
  }

 private:
  MemoryTable& own_table(Table table) {
    std::shared_ptr<MemoryTable>& own = own_[index_of(table)];
    if (!own) tables_[index_of(table)] = own = std::make_shared<MemoryTable>(*tables_[index_of(table)]);
    return *own;
  }
  uint64_t replaced_pages() const {
    uint64_t pages = 0;
    for (unsigned i = 0; i < kTables; ++i) pages += tables_[i]->replaced_pages() - old_tables_[i]->replaced_pages();
    return pages;
  }
  void note_change(size_t bytes) {
    ++uses_.changes;
    written_bytes_ += bytes;
  }
  void end() {
    if (std::exchange(ended_, true)) return;
    CHECK(uses_.cursors == 0, "a cursor outlives its batch");
    store_.writing_.store(false, std::memory_order_release);
  }

  MemoryStore& store_;
  MemorySnapshot tables_;
  MemorySnapshot old_tables_;
  std::array<std::shared_ptr<MemoryTable>, kTables> own_;  // the tables that this batch changes
  Uses uses_;
  uint64_t written_bytes_ = 0;
  bool ended_ = false;
};

// ---- rewrites

class MemoryRewrite final : public StoreRewrite {
 public:
  MemoryRewrite(MemoryStore& source, DiskClaim claim)
      : source_(source),
        source_commits_(source.content_->commits_),
        claim_(std::move(claim)),
        target_(std::make_shared<MemoryDirectory>(source.content_->allocate_), "(memory)", nullptr) {}

  WriteBatch& batch() {
    if (!batch_) batch_ = std::move(target_.write().value());
    return *batch_;
  }
  bool set(Table table, std::string_view key, std::optional<std::string_view> value) override {
    return (value ? batch().put(table, key, *value) : batch().erase(table, key)).ok();
  }
  Result<> commit() override {
    if (result_ && batch_) result_ = std::exchange(batch_, nullptr)->commit();
    if (result_) result_ = claim_.note_written(target_.size_bytes());
    return result_;
  }
  Store& target() override { return target_; }

  Result<> install(Damage damage) override {
    MemoryDirectory& content = *source_.content_;
    if (Result<> done = commit(); !done) return done;
    if (content.commits_ != source_commits_) return Error{ErrorCode::kExists, source_.data_path() + " has changed"};
    if (Result<> planned = content.planned_outcome(); !planned) return planned;
    content.replace_file(target_.content_->file());
    source_.size_bytes_ = target_.size_bytes();
    if (damage == Damage::kClear) source_.clear_damage();
    return {};
  }

 private:
  MemoryStore& source_;
  const uint64_t source_commits_;
  DiskClaim claim_;
  MemoryStore target_;
  std::unique_ptr<WriteBatch> batch_;
  Result<> result_;
};

namespace {

class MemoryMerge final : public StoreMerge {
 public:
  MemoryMerge(MemoryStore& source, MemorySnapshot old_tables, MergeOptions options)
      : old_tables_(std::move(old_tables)), options_(std::move(options)), rewrite_(source, std::move(options_.claim)) {}

  Result<> merge(Table table, const Changes& changes) override {
    if (options_.pace.is_cancelled()) return Error{ErrorCode::kInvalid, "the rewrite was interrupted"};
    const MemoryTable& old = *old_tables_[index_of(table)];
    std::optional<MemoryTable::Position> at = old.seek({});
    // Up to the key, or to the end.
    const auto copy_unchanged = [&](std::optional<std::string_view> end) {
      for (; at && (!end || at->entry->first < *end); at = old.next(*at)) {
        if (!changes.drops || !changes.drops(at->entry->first))
          rewrite_.set(table, at->entry->first, at->entry->second);
      }
    };
    std::string key;
    for (size_t number = 0; number < changes.count; ++number) {
      changes.get_key(number, key);
      copy_unchanged(key);
      if (at && at->entry->first == key) at = old.next(*at);
      if (Result<> done = changes.write(number, old.get(key), batch()); !done) return done;
    }
    copy_unchanged(std::nullopt);
    options_.on_progress(static_cast<double>(index_of(table) + 1) / kTables);
    return {};
  }
  WriteBatch& batch() override { return rewrite_.batch(); }
  Result<> install() override { return rewrite_.install(StoreRewrite::Damage::kKeep); }

 private:
  const MemorySnapshot old_tables_;
  MergeOptions options_;
  MemoryRewrite rewrite_;
};

}  // namespace

// ---- the store

MemoryStore::MemoryStore(std::shared_ptr<MemoryDirectory> content, std::string path, std::shared_ptr<Disk> disk)
    : Store(std::move(path), std::move(disk)), content_(std::move(content)), size_bytes_(content_->file()->bytes()) {}

Result<std::unique_ptr<ReadView>> MemoryStore::read() {
  Result<std::unique_ptr<WalkableView>> view = read_walkable();
  if (!view) return view.error();
  return std::unique_ptr<ReadView>(std::move(*view));
}

Result<std::unique_ptr<WalkableView>> MemoryStore::read_walkable() {
  ++reads_;
  if (fails_reads_) return Error{ErrorCode::kIo, "memory store: a planned failure"};
  return std::unique_ptr<WalkableView>(std::make_unique<MemoryView>(content_->file()->snapshot(), recent_));
}

Result<std::unique_ptr<WriteBatch>> MemoryStore::write(uint64_t) {
  CHECK(!writing_.exchange(true), "one writer at a time");
  if (content_->fatal_) {
    writing_ = false;
    return *content_->fatal_;
  }
  return std::unique_ptr<WriteBatch>(std::make_unique<MemoryBatch>(*this));
}

Result<StoreStatistics> MemoryStore::statistics() {
  StoreStatistics sizes = statistics_of(content_->file()->snapshot());
  sizes.file_bytes = sizes.map_bytes = size_bytes();
  return sizes;
}

Result<PageSample> MemoryStore::sample_pages() {
  return PageSample{.spare_bytes = content_->file()->snapshot()[index_of(Table::kKeys)]->spare_bytes()};
}

Result<std::unique_ptr<StoreRewrite>> MemoryStore::begin_rewrite(DiskClaim claim) {
  return std::unique_ptr<StoreRewrite>(std::make_unique<MemoryRewrite>(*this, std::move(claim)));
}

Result<std::unique_ptr<StoreMerge>> MemoryStore::begin_merge(MergeOptions options) {
  return std::unique_ptr<StoreMerge>(
      std::make_unique<MemoryMerge>(*this, content_->file()->snapshot(), std::move(options)));
}

Result<> MemoryStore::compact(CompactionOptions options) {
  const PacedWork pace{.pacer = &pacer(), .is_cancelled = options.is_cancelled};
  MemoryMerge copy(*this, content_->file()->snapshot(), {std::move(options.claim), 0, 0, pace});
  for (unsigned i = 0; i < kTables; ++i) {
    if (Result<> done = copy.merge(static_cast<Table>(i), {}); !done) return done;
  }
  return copy.install();
}

}  // namespace capstan::lmdb_store
