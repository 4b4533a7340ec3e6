#include "lmdb-store/backend/lmdb_environment.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <chrono>
#include <utility>

#include "base/bytes.h"
#include "lmdb-store/backend/lmdb_merge.h"
#include "lmdb-store/backend/lmdb_pages.h"
#include "lmdb-store/backend/lmdb_rewrite.h"
#include "lmdb-store/backend/lmdb_transactions.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/io/file.h"

namespace capstan::lmdb_store {
namespace {

constexpr int kNewerFormat = -1;  // beside the error codes of LMDB
constexpr mdb_mode_t kFileMode = 0640;
// So long reopen() waits for views to end by themselves before it lets new ones wait.
constexpr std::chrono::milliseconds kPatience{20};

std::atomic<uint64_t> pages_retained_by_all{0};

ErrorCode code_of(int code) {
  switch (code) {
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
    case ENOMEM:  // no address space for the map, or no memory for the batch
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
    case MDB_READERS_FULL:
      return ErrorCode::kFull;
    case ENOENT:
      return ErrorCode::kNotFound;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_PANIC:
    case MDB_INVALID:
    case MDB_VERSION_MISMATCH:
    case MDB_INCOMPATIBLE:
    case MDB_BAD_DBI:
    case MDB_BAD_TXN:
    case MDB_CURSOR_FULL:
    case MDB_PAGE_FULL:
    case MDB_KEYEXIST:  // an append behind what seemed to be the last key
    case MDB_NOTFOUND:  // a table that must exist
      return ErrorCode::kCorrupt;
    default:
      return ErrorCode::kIo;
  }
}

// LMDB reports a write that came short as EIO. Writing on where the file ends tells whether the disk is full: 0 if it
// is not, else the reason. Pages beyond the last committed one hold nothing, so this changes nothing.
int reason_of_short_write(MDB_env* env) {
  int file = -1;
  struct stat status {};
  if (mdb_env_get_fd(env, &file) != 0 || ::fstat(file, &status) != 0) return 0;
  const std::string zeros(65536, '\0');
  size_t done = 0;
  while (done < zeros.size()) {
    const ssize_t n =
        ::pwrite(file, zeros.data() + done, zeros.size() - done, status.st_size + static_cast<off_t>(done));
    if (n <= 0) return errno;
    done += static_cast<size_t>(n);
  }
  return 0;
}

// LMDB leaves its lock file sparse and writes to it through a mapping, which would fault on a full disk.
Result<> create_lock_file(const std::string& path, unsigned max_readers) {
  constexpr size_t kBytesPerReader = 64;
  if (::access(path.c_str(), F_OK) == 0) return {};
  const auto file = posix_file_system().open(path, FileSystem::Open::kCreate);
  if (!file) return file.error();
  (*file)->prefer_in_place();
  Result<> written = (*file)->pwrite(std::string((max_readers + 2) * kBytesPerReader, '\0'), 0);
  if (!written) ::unlink(path.c_str());
  return written;
}

}  // namespace

LmdbEnvironment::LmdbEnvironment(std::string directory, const Options& options)
    : Store(std::move(directory), options.disk), options_(options) {}

LmdbEnvironment::~LmdbEnvironment() {
  CHECK(views_ == 0 && !writing_, "a view or a batch outlives its environment");
  close_environment();
}

Result<std::unique_ptr<LmdbEnvironment>> LmdbEnvironment::open(std::string directory, const Options& options) {
  std::unique_ptr<LmdbEnvironment> environment(new LmdbEnvironment(std::move(directory), options));
  const std::string& path = environment->directory();
  FileSystem& files = posix_file_system();
  install_fault_handlers();
  if (!options.read_only) {
    if (Result<> made = files.make_directory(path); !made) return made.error();
    if (Result<> made = create_lock_file(path + kLockFile, options.max_readers); !made) return made.error();
    LmdbRewrite::remove_leftovers(path);
  }
  if (Result<> opened = environment->open_environment(options.min_map_bytes); !opened) return opened.error();
  if (Result<> checked = environment->check_file(); !checked) return checked.error();
  if (!options.read_only && options.syncs) {
    // So that a new environment survives a power loss.
    if (Result<> synced = files.sync_directory(path); !synced) return synced.error();
    if (Result<> synced = files.sync_directory(path + "/.."); !synced) return synced.error();
  }
  return environment;
}

Result<> LmdbEnvironment::open_environment(uint64_t map_bytes) {
  struct stat status {};
  if (::stat(data_path().c_str(), &status) == 0) {
    map_bytes = std::max(map_bytes, std::bit_ceil(2 * static_cast<uint64_t>(status.st_size)));
  }
  if (const int code = mdb_env_create(&env_); code != MDB_SUCCESS) return error(code, "create");
  // The kernel's read-ahead would load unrelated pages. PageLoader reads ahead along the tree instead.
  unsigned flags = MDB_NOTLS | MDB_NORDAHEAD;
  if (options_.read_only) flags |= MDB_RDONLY;
  if (!options_.syncs) flags |= MDB_NOSYNC;
  int code = mdb_env_set_mapsize(env_, map_bytes);
  if (code == MDB_SUCCESS) code = mdb_env_set_maxreaders(env_, options_.max_readers);
  if (code == MDB_SUCCESS) code = mdb_env_set_maxdbs(env_, kTables);
  if (code == MDB_SUCCESS) code = mdb_env_set_assert(env_, [](MDB_env*, const char*) { fail_guard(); });
  const auto open_files = [&] { code = mdb_env_open(env_, directory().c_str(), flags, kFileMode); };
  if (code == MDB_SUCCESS && !run_guarded(open_files)) code = disk_is_nearly_full(directory()) ? ENOSPC : MDB_INVALID;
  if (code == MDB_SUCCESS) code = open_tables();
  if (code == MDB_SUCCESS) {
    map_bytes_ = map_bytes;
    update_size();
    return {};
  }
  close_environment();
  if (code == kNewerFormat) return Error{ErrorCode::kInvalid, data_path() + " was written by a newer Capstan"};
  if (code_of(code) != ErrorCode::kCorrupt) return error(code, "open");
  return unusable(std::string("it is truncated or its header is damaged (") + mdb_strerror(code) + ')');
}

// Opens the tables, or creates them and says of which format they are. Writes nothing to an environment that is there.
int LmdbEnvironment::open_tables() {
  MDB_txn* txn = nullptr;
  int code = MDB_SUCCESS;
  bool fresh = false;
  const auto open_all = [&] {
    MDB_envinfo info{};
    MDB_stat stat{};
    mdb_env_info(env_, &info);
    mdb_env_stat(env_, &stat);
    page_bytes_ = stat.ms_psize;
    fresh = info.me_last_txnid == 0 && !options_.read_only;
    code = mdb_txn_begin(env_, nullptr, fresh ? 0 : MDB_RDONLY, &txn);
    for (unsigned i = 0, flags = 0; i < kTables && code == MDB_SUCCESS; ++i) {
      code = mdb_dbi_open(txn, kTableNames[i], fresh ? MDB_CREATE : 0, &tables_[i]);
      if (code == MDB_SUCCESS) code = mdb_dbi_flags(txn, tables_[i], &flags);
      if (flags != 0) code = MDB_INCOMPATIBLE;
    }
    if (code == MDB_SUCCESS) code = open_format(txn, fresh);
  };
  if (!run_guarded(open_all)) code = MDB_PAGE_NOTFOUND;
  if (code != MDB_SUCCESS) {
    mdb_txn_abort(txn);
    return code;
  }
  code = mdb_txn_commit(txn);
  return fresh && code == MDB_SUCCESS ? open_tables() : code;
}

int LmdbEnvironment::open_format(MDB_txn* txn, bool fresh) {
  const unsigned meta = tables_[index_of(Table::kMeta)];
  char bytes[EntryChecksum::kBytes + sizeof(uint32_t)];
  const EntryChecksum checksum(Table::kMeta, kFormatKey, sizeof bytes);
  MDB_val key = to_val(kFormatKey), value{};
  if (fresh) {
    store_le(bytes + EntryChecksum::kBytes, kNewestFormat);
    checksum.write(bytes, sizeof bytes);
    value = to_val(std::string_view(bytes, sizeof bytes));
    return mdb_put(txn, meta, &key, &value, 0);
  }
  if (const int code = mdb_get(txn, meta, &key, &value); code != MDB_SUCCESS) return code;
  const std::string_view stored = to_view(value);
  const char* const start = MappedPages::find_start(stored.data(), file());
  if (start == nullptr) return MDB_INVALID;
  MDB_envinfo info{};
  mdb_env_info(env_, &info);
  map_ = {start, info.me_mapsize};
  if (stored.size() == sizeof(uint32_t)) {
    set_format(kFormatWithoutChecksums);
    return load_le<uint32_t>(stored.data()) == kFormatWithoutChecksums ? MDB_SUCCESS : MDB_INVALID;
  }
  if (stored.size() != sizeof bytes || !checksum.matches(stored)) return MDB_INVALID;
  const auto found = load_le<uint32_t>(stored.data() + EntryChecksum::kBytes);
  if (found <= kFormatWithoutChecksums || found > kNewestFormat) return kNewerFormat;
  set_format(found);
  return MDB_SUCCESS;
}

LmdbFile LmdbEnvironment::file() const {
  int descriptor = -1;
  mdb_env_get_fd(env_, &descriptor);
  return {descriptor, page_bytes_, has_checksums()};
}

PageLoader LmdbEnvironment::page_loader() const { return {file().descriptor, map_, page_bytes_}; }

Result<> LmdbEnvironment::preload(const std::atomic<bool>& cancelled) {
  constexpr uint64_t kStepBytes = 2 << 20;
  static std::mutex one_step;  // for all shards, because clients' reads wait behind the steps
  for (uint64_t offset = 0, end = size_bytes(); offset < end && !cancelled; offset += kStepBytes) {
    const std::lock_guard lock(one_step);
    const auto keeps_file_open = read();
    if (!keeps_file_open) return keeps_file_open.error();
    page_loader().load_bytes(offset, std::min(kStepBytes, end - offset));
  }
  cache().note_hits(CacheGauge::kWarmHits);
  return {};
}

Result<> LmdbEnvironment::check_file() {
  if (!headers_are_consecutive(file())) return unusable("its header is damaged");
  const Result<MDB_txn*> txn = begin_read();
  if (!txn) return txn.error();
  LmdbView view(*this, *txn);
  // LMDB does not write pages that a transaction has freed again, so a short file may still be whole.
  const uint64_t bytes = file().size();
  bool whole = true;
  const auto entry = [&](std::string_view, std::string_view) { return whole; };
  const auto damage = [&](std::string_view) { whole = false; };
  for (unsigned i = 0; i < kTables && bytes < size_bytes(); ++i) view.walk(static_cast<Table>(i), {}, {entry, damage});
  if (!whole) {
    return unusable("it is truncated to " + std::to_string(bytes) + " of " + std::to_string(size_bytes()) + " bytes");
  }
  if (!view.free_list_is_valid() || ::access((directory() + kDamageMarker).c_str(), F_OK) == 0) report_damage();
  return {};
}

void LmdbEnvironment::with_lock_file(absl::FunctionRef<void()> call) const {
  if (run_guarded(call)) return;
  stop_for_storage_failure(disk_is_nearly_full(directory())
                               ? directory() + kLockFile + kCannotOverwrite
                               : unusable("it or its lock file was truncated, or cannot be read").message);
}

void LmdbEnvironment::close_environment() {
  with_lock_file([this] {
    for (MDB_txn* txn : idle_reads_) mdb_txn_abort(txn);
    if (env_ != nullptr) mdb_env_close(std::exchange(env_, nullptr));
  });
  idle_reads_.clear();
  set_retained_pages(0);
}

// The lock file is replaced too: a reader in another process would keep the old file's transaction number in it.
// This process's readers use the old file until the new one is durable, so they wait for no sync.
Result<> LmdbEnvironment::replace_files(const std::string& replacement) {
  FileSystem& files = posix_file_system();
  if (Result<> moved = files.rename(replacement + kDataFile, data_path()); !moved) return moved;
  Result<> done = files.rename(replacement + kLockFile, directory() + kLockFile);
  if (done) done = files.sync_directory(directory());
  if (!done) stop_for_storage_failure(done.error().message);
  (void)reopen(0);  // it stops the process unless the file is open again
  return {};
}

// Unmapping many pages takes long. This does it in pieces while the readers go on; the page cache keeps the pages.
void LmdbEnvironment::unmap_pages() {
  constexpr size_t kPieceBytes = 4 << 20;
  for (size_t offset = 0; offset + kPieceBytes <= std::min<size_t>(size_bytes(), map_.size()); offset += kPieceBytes)
    ::madvise(const_cast<char*>(map_.data()) + offset, kPieceBytes, MADV_DONTNEED);
}

Result<> LmdbEnvironment::reopen(uint64_t map_bytes) {
  if (!options_.read_only) unmap_pages();
  std::unique_lock lock(mutex_);
  const auto no_view = [this] { return views_ == 0; };
  if (!views_end_.wait_for(lock, kPatience, no_view)) {
    gate_closed_ = true;
    views_end_.wait(lock, no_view);
  }
  close_environment();
  Result<> opened = open_environment(std::max(map_bytes, map_bytes_));
  // With the old map if there is no address space for a larger one, so that reads go on.
  if (!opened && !open_environment(map_bytes_) && !options_.read_only) stop_for_storage_failure(opened.error().message);
  gate_closed_ = false;
  gate_opens_.notify_all();
  return opened;
}

Result<MDB_txn*> LmdbEnvironment::begin_read() {
  for (;;) {
    MDB_txn* txn = nullptr;
    {
      std::unique_lock lock(mutex_);
      gate_opens_.wait(lock, [this] { return !gate_closed_; });
      if (env_ == nullptr) return Error{ErrorCode::kIo, "LMDB environment " + directory() + " could not be reopened"};
      ++views_;
      if (!idle_reads_.empty()) {
        txn = idle_reads_.back();
        idle_reads_.pop_back();
      }
    }
    int code = MDB_SUCCESS;
    with_lock_file(
        [&] { code = txn != nullptr ? mdb_txn_renew(txn) : mdb_txn_begin(env_, nullptr, MDB_RDONLY, &txn); });
    if (code == MDB_SUCCESS) return txn;
    end_read(txn, false);
    // The process that writes has grown it beyond this one's map.
    if (code != MDB_MAP_RESIZED || !options_.read_only) return error(code, "read");
    if (Result<> reopened = reopen(0); !reopened) return reopened.error();
  }
}

void LmdbEnvironment::end_read(MDB_txn* txn, bool reusable) {
  if (txn != nullptr) with_lock_file([&] { reusable ? mdb_txn_reset(txn) : mdb_txn_abort(txn); });
  std::lock_guard lock(mutex_);
  if (reusable) idle_reads_.push_back(txn);
  if (--views_ == 0) views_end_.notify_all();
}

Result<std::unique_ptr<ReadView>> LmdbEnvironment::read() {
  Result<MDB_txn*> txn = begin_read();
  if (!txn) return txn.error();
  return std::unique_ptr<ReadView>(std::make_unique<LmdbView>(*this, *txn));
}

Result<std::unique_ptr<WalkableView>> LmdbEnvironment::read_walkable() {
  Result<MDB_txn*> txn = begin_read();
  if (!txn) return txn.error();
  return std::unique_ptr<WalkableView>(std::make_unique<LmdbView>(*this, *txn));
}

Result<> LmdbEnvironment::make_room(uint64_t expected_bytes) {
  // A batch writes each page that it touches anew, and leaves are two thirds full on average.
  const uint64_t wanted = std::bit_ceil(2 * size_bytes() + 3 * expected_bytes);
  const uint64_t map_bytes = std::max(wanted, map_was_full_ ? 2 * map_bytes_ : 0);
  // After a failed batch also without growth: LMDB may have shut itself off, and the batch's memory is given back.
  if (env_ != nullptr && map_bytes <= map_bytes_ && !batch_failed_) return {};
  if (Result<> reopened = reopen(map_bytes); !reopened) return reopened;
  batch_failed_ = false;
  map_was_full_ = false;
  return {};
}

Result<std::unique_ptr<WriteBatch>> LmdbEnvironment::write(uint64_t expected_bytes) {
  CHECK(!options_.read_only);
  if (!has_checksums()) return Error{ErrorCode::kInvalid, data_path() + " has format 2, which cannot be changed"};
  begin_write();
  Result<> ready = fatal_ ? Result<>(*fatal_) : make_room(expected_bytes);
  if (ready) {
    MDB_txn* txn = nullptr;
    int code = MDB_SUCCESS;
    with_lock_file([&] {
      // A process that died with a view open would keep old pages for ever.
      mdb_reader_check(env_, nullptr);
      code = mdb_txn_begin(env_, nullptr, 0, &txn);
    });
    if (code == MDB_SUCCESS) return std::unique_ptr<WriteBatch>(std::make_unique<LmdbBatch>(*this, txn));
    ready = write_error(code, "begin a batch");
  }
  end_write();
  return ready.error();
}

void LmdbEnvironment::leave_damage_marker() const {
  (void)posix_file_system().open(directory() + kDamageMarker, FileSystem::Open::kCreate);
}

void LmdbEnvironment::begin_write() {
  CHECK(!writing_.exchange(true), "one writer at a time");
  write_mutex_.lock();
}

void LmdbEnvironment::end_write() {
  write_mutex_.unlock();
  writing_.store(false, std::memory_order_release);
}

Error LmdbEnvironment::error(int code, const char* what) const {
  return Error{code_of(code), "LMDB environment " + directory() + ": cannot " + what + ": " + mdb_strerror(code)};
}

Error LmdbEnvironment::write_error(int code, const char* what) {
  if (code == EIO && errno != EIO) {  // no system call has failed, so a write came short
    // By now the file system may have released reserved blocks, or the journal an unfinished segment.
    constexpr uint64_t kMaxTransientBytes = uint64_t{1} << 30;
    if (const int reason = reason_of_short_write(env_); reason != 0) code = reason;
    if (code == EIO && free_disk_bytes(directory()) < kMaxTransientBytes) code = ENOSPC;
  }
  if (code == EIO || code == EFAULT) leave_damage_marker();  // a damaged page header can cause both
  Error failure = error(code, what);
  batch_failed_ = true;
  if (code == MDB_MAP_FULL) map_was_full_ = true;
  if (failure.code == ErrorCode::kCorrupt) {
    report_damage();
  } else if (failure.code != ErrorCode::kFull) {
    fatal_ = failure;
  }
  return failure;
}

void LmdbEnvironment::update_size() {
  MDB_envinfo info{};
  mdb_env_info(env_, &info);
  file_bytes_.store((info.me_last_pgno + 1) * page_bytes_, std::memory_order_relaxed);
}

Result<StoreStatistics> LmdbEnvironment::statistics() {
  Result<MDB_txn*> txn = begin_read();
  if (!txn) return txn.error();
  StoreStatistics result;
  result.map_bytes = map_bytes_;
  result.file_bytes = size_bytes();
  uint64_t pages = 0;
  for (unsigned i = 0; i < kTables; ++i) {
    MDB_stat stat{};
    if (!run_guarded([&] { mdb_stat(*txn, tables_[i], &stat); })) report_damage();
    result.tables[i] = {stat.ms_entries, stat.ms_depth, stat.ms_branch_pages, stat.ms_leaf_pages,
                        stat.ms_overflow_pages};
    result.page_bytes = stat.ms_psize;
    pages += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
  }
  result.used_bytes = pages * result.page_bytes;
  end_read(*txn, true);
  return result;
}

Result<PageSample> LmdbEnvironment::sample_pages() {
  const Result<MDB_txn*> txn = begin_read();
  if (!txn) return txn.error();
  const LmdbTransaction transaction{*txn, *this, false, page_loader()};
  PageSample pages = transaction.loader.sample_pages(transaction.table_record(Table::kKeys));
  pages.misplaced_pages += transaction.loader.sample_pages(transaction.table_record(Table::kElements)).misplaced_pages;
  end_read(*txn, true);
  return pages;
}

Result<std::unique_ptr<StoreRewrite>> LmdbEnvironment::begin_rewrite(DiskClaim claim) {
  auto begun = LmdbRewrite::begin(*this, PacedWork::urgent(pacer()), std::move(claim));
  if (!begun) return begun.error();
  return std::unique_ptr<StoreRewrite>(std::move(*begun));
}

Result<std::unique_ptr<StoreMerge>> LmdbEnvironment::begin_merge(MergeOptions options) {
  auto merge = std::make_unique<LmdbMerge>(*this, std::move(options));
  if (Result<> begun = merge->begin(); !begun) return begun.error();
  return std::unique_ptr<StoreMerge>(std::move(merge));
}

Result<> LmdbEnvironment::compact(CompactionOptions options) { return LmdbRewrite::compact(*this, std::move(options)); }

uint64_t LmdbEnvironment::retained_bytes_of_all() { return pages_retained_by_all * 4096; }

void LmdbEnvironment::set_retained_pages(uint64_t pages) {
  pages_retained_by_all += pages - retained_pages_.exchange(pages);
}

void LmdbEnvironment::trim_memory(uint64_t max_pages) {
  constexpr uint64_t kNegligiblePages = 32;
  // A damaged file may not open again, and its salvage holds a view.
  if (retained_pages_ > kNegligiblePages && pages_retained_by_all > max_pages && !damaged()) (void)release_memory();
}

Result<> LmdbEnvironment::release_memory() {
  begin_write();
  Result<> reopened = reopen(0);
  end_write();
  return reopened;
}

}  // namespace capstan::lmdb_store
