#include "lmdb-store/backend/lmdb_rewrite.h"

#include <unistd.h>

#include <chrono>
#include <thread>
#include <utility>

#include "lmdb-store/backend/chunk_checksum.h"
#include "lmdb-store/io/file.h"

namespace capstan::lmdb_store {
namespace {

constexpr const char* kRewriteDirectory = "/rewrite";
constexpr uint64_t kRewriteSliceBytes = 4 << 20;

}  // namespace

Result<std::unique_ptr<LmdbRewrite>> LmdbRewrite::begin(LmdbEnvironment& source, bool checksums) {
  std::unique_ptr<LmdbRewrite> rewrite(new LmdbRewrite(source));
  const Result<LmdbEnvironment::Statistics> statistics = source.statistics();
  if (!statistics) return statistics.error();
  constexpr uint64_t kEmptyFileBytes = 128 << 10;
  const uint64_t used = std::min(statistics->used_bytes, statistics->file_bytes);
  const uint64_t needed = used / 4 * 5 + std::clamp(used, kEmptyFileBytes, kRewriteSliceBytes);
  if (free_disk_bytes(source.directory_) < needed) {
    return Error{ErrorCode::kFull, "rewriting " + source.data_path() + " needs " + std::to_string((needed >> 20) + 1) +
                                       " MiB of free disk space"};
  }
  remove_leftovers(source.directory_);
  auto target = LmdbEnvironment::open(source.directory_ + kRewriteDirectory, {.checksums = checksums});
  if (!target) return target.error();
  rewrite->target_ = std::move(*target);
  return rewrite;
}

LmdbRewrite::~LmdbRewrite() {
  target_.reset();
  remove_leftovers(source_.directory_);
}

void LmdbRewrite::remove_leftovers(const std::string& source_directory) {
  const std::string directory = source_directory + kRewriteDirectory;
  for (const char* const name : {kDataFile, kLockFile, kDamageMarker}) ::unlink((directory + name).c_str());
  ::rmdir(directory.c_str());
}

bool LmdbRewrite::set(Table table, std::string_view key, std::optional<std::string_view> value) {
  const bool written_by_target = table == Table::kMeta && (key == kFormatKey || key.starts_with(kChunkChecksumPrefix));
  if (!result_ || written_by_target) return result_.ok();
  changes_.push_back({table, std::string(key), std::optional<std::string>(value)});
  change_bytes_ += sizeof(Change) + key.size() + (value ? value->size() : 0);
  return change_bytes_ < 2 * kRewriteSliceBytes || commit().ok();
}

Result<> LmdbRewrite::commit() {
  if (!result_ || changes_.empty()) return result_;
  result_ = write_changes();
  for (int attempt = 0; attempt < 8 && !result_ && target_->needs_growth(); ++attempt) result_ = write_changes();
  changes_.clear();
  change_bytes_ = 0;
  return result_;
}

Result<> LmdbRewrite::write_changes() try {
  target_->allow_format(source_.allowed_format_);  // that can change during a compaction
  const auto batch = target_->write(change_bytes_);
  if (!batch) return batch.error();
  for (const auto& [table, key, value] : changes_) {
    if (Result<> done = value ? (*batch)->put(table, key, *value) : (*batch)->erase(table, key); !done) return done;
  }
  return (*batch)->commit();
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbRewrite::install() {
  if (Result<> done = commit(); !done) return done;
  const std::lock_guard lock(source_.write_mutex_);
  if (source_.commits_ != source_commits_) return Error{ErrorCode::kExists, source_.data_path() + " has changed"};
  if (Result<> done = replace_source(); !done) return done;
  source_.clear_damage();
  ::unlink((source_.directory_ + kDamageMarker).c_str());
  return {};
}

Result<> LmdbRewrite::replace_source() {
  target_.reset();
  // Freeing a large file takes a while. This descriptor postpones that until readers can go on.
  const auto old_file = posix_file_system().open(source_.data_path(), FileSystem::Open::kExisting);
  return source_.reopen(0, source_.directory_ + kRewriteDirectory);
}

// Brings the part that was copied up to date, and extends it.
Result<> LmdbRewrite::copy_slice() try {
  const auto view = source_.read_walkable();
  if (!view) return view.error();
  for (const auto& [table, key] : std::exchange(*source_.changed_keys_, {})) {
    const auto index = static_cast<unsigned>(table);
    if (index < table_ || (index == table_ && key < next_key_)) set(table, key, (*view)->get(table, key));
  }
  uint64_t bytes = 0;
  const auto copy = [&](std::string_view key, std::string_view value) {
    next_key_.assign(key).push_back('\0');
    bytes += sizeof(Change) + key.size() + value.size();
    return set(static_cast<Table>(table_), key, value) && bytes < kRewriteSliceBytes;
  };
  const auto damage = [this](std::string_view) { source_.fail_damaged(source_.data_path() + " is damaged"); };
  for (; table_ < kTables; ++table_, next_key_.clear()) {
    // The walk trusts the separators on its way to next_key_. A look-up verifies them.
    (*view)->get(static_cast<Table>(table_), next_key_);
    if (!(*view)->walk(static_cast<Table>(table_), next_key_, {copy, damage})) break;
  }
  return commit();
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbRewrite::compact(LmdbEnvironment& source, bool checksums, const std::atomic<bool>& cancelled) {
  const auto begun = begin(source, checksums);
  if (!begun) return begun.error();
  LmdbRewrite& rewrite = **begun;
  std::unique_lock lock(source.write_mutex_);
  source.changed_keys_.emplace();
  Result<> done = rewrite.copy_slice();
  while (done && rewrite.table_ < kTables) {
    lock.unlock();
    std::this_thread::sleep_for(std::chrono::milliseconds(5));  // lets a waiting batch in
    lock.lock();
    done = cancelled ? Error{ErrorCode::kInvalid, "the compaction was interrupted"} : rewrite.copy_slice();
  }
  source.changed_keys_.reset();
  return done ? rewrite.replace_source() : done;
}

}  // namespace capstan::lmdb_store
