#include "lmdb-store/journal/segment.h"

#include <algorithm>
#include <bit>
#include <chrono>
#include <cstdio>

#include "base/digits.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/io/paced_work.h"
#include "lmdb-store/journal/journal_batch.h"

namespace capstan::lmdb_store {
namespace {

constexpr std::string_view kSegmentSuffix = ".wal";
constexpr std::string_view kSpareSuffix = ".spare";
constexpr const char* kUnfinishedName = "unfinished";
constexpr size_t kNumberDigits = 10;
// The piece that zero fill writes at once, and that goes to the disk before the next one: the journal's own fdatasync
// waits behind no more than that.
constexpr uint64_t kFillBytes = 256u << 10;
constexpr uint32_t kMaxDoublings = 4;

std::string numbered(const std::string& directory, uint32_t number, std::string_view suffix) {
  const std::string digits = std::to_string(number);
  return directory + '/' + std::string(kNumberDigits - digits.size(), '0') + digits + std::string(suffix);
}

std::optional<uint32_t> number_in(std::string_view name, std::string_view suffix) {
  if (name.size() != kNumberDigits + suffix.size() || !name.ends_with(suffix)) return std::nullopt;
  return parse_decimal<uint32_t>(name.substr(0, kNumberDigits));
}

}  // namespace

Error JournalFailure::error() const {
  const std::lock_guard lock(mutex_);
  return error_;
}

void JournalFailure::fail(Error error) {
  if (stops_when_full_ && error.code == ErrorCode::kFull) stop_for_storage_failure(error.message + kCannotOverwrite);
  const std::lock_guard lock(mutex_);
  if (failed_.load(std::memory_order_relaxed)) return;
  error_ = std::move(error);
  failed_.store(true, std::memory_order_release);
}

std::string segment_path(const std::string& directory, uint32_t number) {
  return numbered(directory, number, kSegmentSuffix);
}

std::string spare_path(const std::string& directory, uint32_t number) {
  return numbered(directory, number, kSpareSuffix);
}

std::optional<uint32_t> segment_number(std::string_view name) { return number_in(name, kSegmentSuffix); }

std::optional<uint32_t> spare_number(std::string_view name) { return number_in(name, kSpareSuffix); }

SegmentPool::SegmentPool(FileSystem& files, std::string directory, const SegmentHeader& header,
                         const JournalOptions& options, const std::atomic<Position>& synced, JournalFailure& failure)
    : files_(files),
      directory_(std::move(directory)),
      header_(header),
      options_(options),
      synced_(synced),
      failure_(failure),
      next_number_(header.start) {}

SegmentPool::~SegmentPool() { stop_thread(); }

void SegmentPool::stop_thread() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  work_.notify_all();
  if (thread_.joinable()) thread_.join();
}

// <data directory>/journal/<worker>
Result<> SegmentPool::make_directory() {
  if (has_directory_) return {};
  const std::string parent = directory_.substr(0, directory_.rfind('/'));
  Result<> made = files_.make_directory(parent);
  if (made) made = files_.make_directory(directory_);
  if (made) made = files_.sync_directory(parent);
  if (made) made = files_.sync_directory(parent.substr(0, parent.rfind('/')));
  has_directory_ = made.ok();
  return made;
}

Result<> SegmentPool::start() {
  if (Result<> made = make_directory(); !made && made.error().code != ErrorCode::kFull) return made;
  const auto names = has_directory_ ? files_.list(directory_) : std::vector<std::string>();
  if (!names) return names.error();
  for (const std::string& name : *names) {
    if (spare_number(name)) spares_.push_back(directory_ + '/' + name);
  }
  if (options_.background) {
    thread_ = std::thread([this] { thread_main(); });
  } else {
    Lock lock(mutex_);
    run_inline(lock);
  }
  return {};
}

void SegmentPool::notify() {
  if (options_.on_event) options_.on_event();
}

void SegmentPool::thread_main() {
  Lock lock(mutex_);
  while (!stopping_) {
    if (step(lock)) continue;
    // The failure may be another thread's, met while take() waited.
    if (failure_.failed()) taken_.notify_all();
    if (!full_error_) {
      wait_for_work(lock);
      continue;
    }
    const auto wait = std::chrono::milliseconds(options_.retry_ms << std::min(failed_tries_ - 1, kMaxDoublings));
    work_.wait_for(lock, wait);
    retry_now_ = true;
  }
}

void SegmentPool::wait_for_work(Lock& lock) {
  if (spares_.empty()) return work_.wait(lock);
  if (work_.wait_for(lock, std::chrono::milliseconds(options_.spare_lifetime_ms)) == std::cv_status::timeout)
    tasks_.emplace_back([this] { delete_spares(); });
}

// As large as the whole journal, so that a busy one reaches the limit after a few segments.
uint64_t SegmentPool::next_size() const {
  const uint64_t limit = std::bit_floor(size_limit_.load(std::memory_order_relaxed));
  return std::clamp(std::min(taken_bytes_, limit), options_.smallest_segment(), options_.segment_bytes);
}

// Without a thread a full disk is tried again at each call.
void SegmentPool::run_inline(Lock& lock) {
  retry_now_ = true;
  while (step(lock)) {
  }
}

bool SegmentPool::wants_segment() const {
  return ready_.size() < std::max(options_.prepared_segments, 1u) && (!full_error_ || retry_now_ || !spares_.empty());
}

bool SegmentPool::step(Lock& lock) {
  if (failure_.failed() || stopping_) return false;
  if (!tasks_.empty()) {
    const std::function<void()> task = std::move(tasks_.front());
    tasks_.pop_front();
    lock.unlock();
    task();
    lock.lock();
    retry_now_ = true;  // it may have made room
    return true;
  }
  // A spare first: it costs least. Then room for new ones is made before they are created.
  if (wants_segment() && (!spares_.empty() || retired_.empty())) {
    prepare(lock);
  } else if (!retired_.empty()) {
    discard(lock);
  } else {
    return false;
  }
  return true;
}

void SegmentPool::prepare(Lock& lock) {
  retry_now_ = false;
  std::optional<std::string> spare;
  if (!spares_.empty()) {
    spare = std::move(spares_.back());  // older ones may be too small
    spares_.pop_back();
  }
  const uint32_t number = next_number_;
  const uint64_t bytes =
      full_error_ && spare ? options_.smallest_segment() : next_size();  // a full disk takes any spare
  lock.unlock();
  Result<Segment> segment = make_segment(number, bytes, spare);
  lock.lock();
  prepared(lock, std::move(segment));
}

void SegmentPool::prepared(Lock& lock, Result<Segment> segment) {
  const bool was_full = full_error_.has_value();
  const bool was_empty = ready_.empty();
  if (segment) {
    CHECK(next_number_ != UINT32_MAX);
    ++next_number_;
    ready_room_.fetch_add(JournalBatch::segment_room(segment->bytes), std::memory_order_release);
    ready_.push_back(std::move(*segment));
    full_error_.reset();
    failed_tries_ = 0;
  } else if (segment.error().code == ErrorCode::kFull) {
    full_error_ = segment.error();
    ++failed_tries_;
  } else {
    failure_.fail(segment.error());
  }
  full_.store(full_error_.has_value(), std::memory_order_release);
  taken_.notify_all();
  const bool filled = was_empty && !ready_.empty();
  if (was_full == full_error_.has_value() && !filled && !failure_.failed()) return;
  lock.unlock();
  notify();
  lock.lock();
}

// Under its final name a segment is complete and synced: whatever recovery finds under such a name and cannot read is
// damage, never a preparation that a crash has cut short. A spare is reused if it has at least `bytes`.
Result<Segment> SegmentPool::make_segment(uint32_t number, uint64_t bytes, const std::optional<std::string>& spare) {
  if (Result<> made = make_directory(); !made) return made.error();
  const std::string unfinished = directory_ + '/' + kUnfinishedName;
  std::unique_ptr<File> file;
  if (spare) {
    auto opened = files_.open(*spare, FileSystem::Open::kExisting);
    if (!opened) return opened.error();
    auto size = (*opened)->size();
    if (!size) return size.error();
    if (*size >= bytes && *size <= options_.segment_bytes && *size % kFrameAlignment == 0) {
      bytes = *size;
      file = std::move(*opened);
      file->prefer_in_place();
    } else if (Result<> gone = files_.unlink(*spare); !gone) {
      return gone.error();
    }
  }
  const std::string path = file ? *spare : unfinished;
  if (!file) {
    auto created = create_zero_filled(path, bytes);
    if (!created) return created.error();
    file = std::move(*created);
  }
  SegmentHeader header = header_;
  header.segment = number;
  header.segment_bytes = bytes;
  header.synced = synced_.load(std::memory_order_acquire);
  Result<> done = file->pwrite(encode_segment_header(header), 0);
  if (done) done = file->datasync();
  if (done) done = files_.rename(path, segment_path(directory_, number));
  if (!done && done.error().code == ErrorCode::kFull) {
    (void)files_.unlink(path);
    return done.error();
  }
  if (done) done = files_.sync_directory(directory_);
  if (!done && done.error().code == ErrorCode::kFull) failure_.fail(done.error());  // a failed sync is never retried
  if (!done) return Error{ErrorCode::kIo, done.error().message};
  return Segment{number, std::move(file), bytes};
}

Result<std::unique_ptr<File>> SegmentPool::create_zero_filled(const std::string& path, uint64_t bytes) {
  auto file = files_.open(path, FileSystem::Open::kCreate);
  if (!file) return file.error();
  (*file)->prefer_in_place();
  const std::string zeros(std::min<uint64_t>(kFillBytes, bytes), '\0');
  const PacedWork pace{.pacer = options_.pacer.get(), .is_urgent = [this] {
                         const Lock lock(mutex_);
                         return ready_.empty() || !tasks_.empty() || stopping_ || !options_.background;
                       }};
  Result<> done;
  for (uint64_t at = 0; done && at < bytes; at += zeros.size()) {
    const uint64_t size = std::min<uint64_t>(zeros.size(), bytes - at);
    pace.spend(size / kBytesPerRequest);
    done = (*file)->pwrite(std::string_view(zeros).substr(0, size), at);
    if (done) done = (*file)->write_back(at, size);
  }
  // Delayed allocation: the last word on whether there is room is the sync's.
  if (done) done = (*file)->datasync();
  if (done) return file;
  const Error error = done.error();
  file->reset();
  // What could be written of it is what others lack now.
  if (Result<> gone = files_.unlink(path); !gone) return gone.error();
  return error;
}

void SegmentPool::discard(Lock& lock) {
  const uint32_t number = retired_.front();
  retired_.pop_front();
  const bool keep = options_.spare_segments > 0;
  std::optional<std::string> oldest;
  if (keep && spares_.size() >= options_.spare_segments) {
    oldest = std::move(spares_.front());
    spares_.pop_front();
  }
  lock.unlock();
  Result<> done = oldest ? files_.unlink(*oldest) : Result<>();
  if (done) done = put_away(number, keep);
  lock.lock();
  if (!done) {
    failure_.fail(done.error());
    taken_.notify_all();
    lock.unlock();
    notify();
    lock.lock();
    return;
  }
  if (keep) spares_.push_back(spare_path(directory_, number));
  retry_now_ |= !keep || oldest;
}

// Each step is synced before the next segment's begins, so that a crash never leaves a gap.
Result<> SegmentPool::put_away(uint32_t number, bool keep) {
  const std::string path = segment_path(directory_, number);
  Result<> done = keep ? files_.rename(path, spare_path(directory_, number)) : files_.unlink(path);
  if (done) done = files_.sync_directory(directory_);
  return done;
}

bool SegmentPool::is_ready_soon() {
  constexpr std::chrono::milliseconds kMoment{50};
  Lock lock(mutex_);
  const auto is_ready = [this] { return !options_.background || !ready_.empty() || full_error_ || failure_.failed(); };
  if (is_ready()) return true;
  return std::exchange(awaited_number_, next_number_) != next_number_ && taken_.wait_for(lock, kMoment, is_ready);
}

Result<Segment> SegmentPool::take() {
  Lock lock(mutex_);
  if (!options_.background) run_inline(lock);
  while (ready_.empty()) {
    if (failure_.failed()) return failure_.error();
    if (full_error_) return *full_error_;
    CHECK(options_.background, "without a thread every try ends in a segment or an error");
    taken_.wait(lock);
  }
  Segment segment = std::move(ready_.front());
  ready_.pop_front();
  ready_room_.fetch_sub(JournalBatch::segment_room(segment.bytes), std::memory_order_release);
  taken_bytes_ += segment.bytes;
  if (options_.background) {
    work_.notify_one();
  } else {
    run_inline(lock);
  }
  return segment;
}

void SegmentPool::retire(Segment segment) {  // NOLINT(performance-unnecessary-value-param): closed here
  Lock lock(mutex_);
  retired_.push_back(segment.number);
  taken_bytes_ -= segment.bytes;
  if (options_.background) {
    work_.notify_one();
  } else {
    run_inline(lock);
  }
}

void SegmentPool::drop_spares() {
  run([this] { delete_spares(); });
}

// On the pool's thread, unlocked.
void SegmentPool::delete_spares() {
  std::deque<std::string> spares;
  {
    Lock lock(mutex_);
    while (!retired_.empty() && !failure_.failed()) discard(lock);
    spares.swap(spares_);
  }
  for (const std::string& path : spares) {
    if (Result<> gone = files_.unlink(path); !gone) failure_.fail(gone.error());
  }
}

Result<> SegmentPool::close(uint32_t last) {
  stop_thread();
  delete_spares();
  if (failure_.failed()) return failure_.error();
  ready_.clear();
  ready_room_ = 0;
  while (next_number_ > last + 1) {
    if (Result<> gone = put_away(--next_number_, false); !gone) return gone;
  }
  return {};
}

Result<> SegmentPool::replace_by_stub(uint32_t number) {
  const Result<Segment> stub = make_segment(number + 1, uint64_t{2} * kSegmentHeaderBytes, std::nullopt);
  return stub ? put_away(number, false) : Result<>(stub.error());
}

void SegmentPool::run(std::function<void()> task) {
  Lock lock(mutex_);
  tasks_.push_back(std::move(task));
  if (options_.background) {
    work_.notify_one();
  } else {
    run_inline(lock);
  }
}

}  // namespace capstan::lmdb_store
