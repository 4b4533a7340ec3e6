#include "lmdb-store/backend/lmdb_rewrite.h"

#include <unistd.h>

#include <chrono>
#include <thread>
#include <utility>

#include "lmdb-store/backend/chunk_checksum.h"

namespace capstan::lmdb_store {
namespace {

constexpr const char* kRewriteDirectory = "/rewrite";
constexpr uint64_t kRewriteSliceBytes = 4 << 20;
constexpr uint64_t kCopiedPageBytes = 4096;

}  // namespace

Result<std::unique_ptr<LmdbRewrite>> LmdbRewrite::begin(LmdbEnvironment& source, PacedWork pace, DiskClaim claim) {
  std::unique_ptr<LmdbRewrite> rewrite(new LmdbRewrite(source, std::move(pace), std::move(claim)));
  remove_leftovers(source.directory());
  auto target = LmdbEnvironment::open(source.directory() + kRewriteDirectory, {.syncs = false});
  if (!target) return target.error();
  rewrite->target_ = std::move(*target);
  auto file = posix_file_system().open(rewrite->target_->data_path(), FileSystem::Open::kExisting);
  if (!file) return file.error();
  rewrite->target_file_ = std::move(*file);
  return rewrite;
}

LmdbRewrite::~LmdbRewrite() {
  target_.reset();
  remove_leftovers(source_.directory());
}

void LmdbRewrite::remove_leftovers(const std::string& source_directory) {
  const std::string directory = source_directory + kRewriteDirectory;
  for (const char* const name : {kDataFile, kLockFile, kDamageMarker}) ::unlink((directory + name).c_str());
  ::rmdir(directory.c_str());
}

bool LmdbRewrite::is_written_by_target(Table table, std::string_view key) {
  return table == Table::kMeta && (key == kFormatKey || key.starts_with(kChunkChecksumPrefix));
}

bool LmdbRewrite::set(Table table, std::string_view key, std::optional<std::string_view> value) {
  if (!result_ || is_written_by_target(table, key)) return result_.ok();
  changes_.push_back({table, std::string(key), std::optional<std::string>(value)});
  change_bytes_ += sizeof(Change) + key.size() + (value ? value->size() : 0);
  const bool is_full =
      change_bytes_ >= 2 * kRewriteSliceBytes || change_bytes_ + copied_page_bytes_ >= claim_.max_step_bytes();
  return !is_full || commit().ok();
}

Result<> LmdbRewrite::commit() {
  if (!result_ || changes_.empty()) return result_;
  result_ = write_changes();
  for (int attempt = 0; attempt < 8 && !result_ && target_->needs_growth(); ++attempt) result_ = write_changes();
  changes_.clear();
  change_bytes_ = copied_page_bytes_ = 0;
  if (result_) result_ = write_back();
  return result_;
}

Result<std::unique_ptr<WriteBatch>> LmdbRewrite::begin_batch(uint64_t expected_bytes) {
  return target_->write(expected_bytes);
}

Result<> LmdbRewrite::write_back() {
  constexpr uint64_t kPieceBytes = 512 << 10;
  static std::mutex one_piece;  // for all shards, because the journal's syncs wait behind the pieces
  if (Result<> has_room = claim_.note_written(target_->size_bytes()); !has_room) return has_room;
  for (const uint64_t end = target_->size_bytes(); written_back_ < end;) {
    const uint64_t bytes = std::min(kPieceBytes, end - written_back_);
    pace_.spend(bytes / kBytesPerRequest + 1);
    const std::lock_guard lock(one_piece);
    if (pace_.is_cancelled()) return Error{ErrorCode::kInvalid, "the rewrite was interrupted"};
    // From the start, to include the earlier pages that LMDB has reused.
    if (Result<> done = target_file_->write_back(0, written_back_ += bytes); !done) return done;
  }
  return {};
}

Result<> LmdbRewrite::write_changes() try {
  const auto batch = begin_batch(change_bytes_);
  if (!batch) return batch.error();
  (*batch)->prefetch(Table::kKeys, std::exchange(revisited_keys_, {}));
  for (const auto& [table, key, value] : changes_) {
    if (Result<> done = value ? (*batch)->put(table, key, *value) : (*batch)->erase(table, key); !done) return done;
  }
  return (*batch)->commit();
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbRewrite::install(Damage damage) {
  if (Result<> done = commit(); !done) return done;
  const std::lock_guard lock(source_.write_mutex_);
  if (source_.commits_ != source_commits_) return Error{ErrorCode::kExists, source_.data_path() + " has changed"};
  if (Result<> done = replace_source(); !done || damage == Damage::kKeep) return done;
  source_.clear_damage();
  ::unlink((source_.directory() + kDamageMarker).c_str());
  return {};
}

Result<> LmdbRewrite::replace_source() {
  // With one more transaction, both header pages lead to all entries. Between the two renames, the old lock file
  // decides which of them another process reads.
  std::string format;
  Encoder(format).u32(target_->format());
  changes_.push_back({Table::kMeta, std::string(kFormatKey), format});
  if (Result<> done = commit(); !done) return done;
  if (Result<> synced = target_file_->datasync(); !synced) return synced;
  target_.reset();
  // Freeing a large file takes a while. This descriptor postpones that until readers can go on.
  const auto old_file = posix_file_system().open(source_.data_path(), FileSystem::Open::kExisting);
  return source_.replace_files(source_.directory() + kRewriteDirectory);
}

// Buffers the changes to the part that was copied, and the next entries.
Result<> LmdbRewrite::copy_slice() try {
  const auto view = source_.read_walkable();
  if (!view) return view.error();
  for (const auto& [table, key] : std::exchange(*source_.changed_keys_, {})) {
    const auto index = static_cast<unsigned>(table);
    if (index > table_ || (index == table_ && key >= next_key_)) continue;
    if (table == Table::kKeys) revisited_keys_.push_back(key);
    copied_page_bytes_ += kCopiedPageBytes;
    set(table, key, (*view)->get(table, key));
  }
  const uint64_t burst = pace_.burst();
  uint64_t bytes = 0;
  const auto copy = [&](std::string_view key, std::string_view value) {
    next_key_.assign(key).push_back('\0');
    bytes += sizeof(Change) + key.size() + value.size();
    return set(static_cast<Table>(table_), key, value) && bytes < kRewriteSliceBytes && (*view)->disk_cost() < burst;
  };
  const auto damage = [this](std::string_view) { source_.fail_damaged(source_.data_path() + " is damaged"); };
  for (; table_ < kTables; ++table_, next_key_.clear()) {
    // The walk trusts the separators on its way to next_key_. A look-up verifies them.
    (*view)->get(static_cast<Table>(table_), next_key_);
    if (!(*view)->walk(static_cast<Table>(table_), next_key_, {copy, damage})) break;
  }
  slice_cost_ = (*view)->disk_cost() + revisited_keys_.size();
  return result_;
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbRewrite::compact(LmdbEnvironment& source, CompactionOptions options) {
  std::unique_lock lock(source.write_mutex_, std::defer_lock);
  // A flush may be waiting for the lock.
  const PacedWork pace{&source.pacer(), [&] { return lock.owns_lock(); }, options.is_cancelled};
  const auto begun = begin(source, pace, std::move(options.claim));
  if (!begun) return begun.error();
  LmdbRewrite& rewrite = **begun;
  lock.lock();
  source.changed_keys_.emplace();
  Result<> done = rewrite.copy_slice();
  while (done && rewrite.table_ < kTables) {
    lock.unlock();
    if (!pace.spend(rewrite.slice_cost_)) std::this_thread::sleep_for(std::chrono::milliseconds(1));  // lets a batch in
    // Appends are best in large transactions, but scattered changes must not add up to a long burst.
    if (rewrite.change_bytes_ >= kRewriteSliceBytes / 2 || rewrite.revisited_keys_.size() >= pace.burst() / 2)
      done = rewrite.commit();
    lock.lock();
    if (done)
      done = pace.is_cancelled() ? Error{ErrorCode::kInvalid, "the compaction was interrupted"} : rewrite.copy_slice();
  }
  source.changed_keys_.reset();
  if (done) done = rewrite.commit();
  return done ? rewrite.replace_source() : done;
}

}  // namespace capstan::lmdb_store
