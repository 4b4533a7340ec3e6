#include "server/replication/history/history_files.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <sys/resource.h>

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "server/process/log.h"

namespace capstan {
namespace {

using OpenMode = lmdb_store::FileSystem::Open;

constexpr consensus::Time kHistorySecond = 1000 * consensus::kMillisecond;
constexpr size_t kFilesPerJob = 64;

// Without threads, get() runs the job.
bool has_result(const auto& job) {
  return job.valid() && job.wait_for(std::chrono::seconds(0)) != std::future_status::timeout;
}

// By this thread. Reads from the page cache do not count.
uint64_t bytes_read_from_disk() {
  constexpr uint64_t kBytesPerBlock = 512;
  rusage usage{};
  getrusage(RUSAGE_THREAD, &usage);
  return static_cast<uint64_t>(usage.ru_inblock) * kBytesPerBlock;
}

}  // namespace

HistoryFiles::HistoryFiles(Platform& platform, Options options, Time now)
    : files_(platform.files()),
      options_(std::move(options)),
      launch_(platform.has_threads() ? std::launch::async : std::launch::deferred),
      pace_{[this] { return launch_ == std::launch::deferred; }, [this] { return cancelled_.load(); }},
      updated_at_(now),
      update_(std::async(launch_, [this] {
        Result<std::vector<std::string>> names = files_.list(options_.directory);
        return names ? Outcome{.listed = std::move(*names)} : Outcome();
      })) {}

// ---- the index

std::string HistoryFiles::File::name() const {
  return absl::StrCat(end.log.value, "-", first, "-", end.number, "-", bytes);
}

void HistoryFiles::adopt(const std::string& name) {
  const std::vector<std::string> parts = absl::StrSplit(name, '-');
  File file;
  const bool is_valid = parts.size() == 4 && absl::SimpleAtoi(parts[0], &file.end.log.value) &&
                        absl::SimpleAtoi(parts[1], &file.first) && absl::SimpleAtoi(parts[2], &file.end.number) &&
                        absl::SimpleAtoi(parts[3], &file.bytes) && file.bytes <= UINT32_MAX && file.name() == name;
  const bool is_foreign = file.end.log.agreed() && !Clock{options_.committed}.covers(file.end);
  if (is_valid && !is_foreign && !index_.contains(file.end)) return insert(file);
  removals_.push_back(name);
}

HistoryFiles::FileIndex::const_iterator HistoryFiles::find(const Dot& dot) const {
  const auto file = index_.lower_bound(dot);
  return file != index_.end() && file->first.log == dot.log && file->second.first <= dot.number ? file : index_.end();
}

uint64_t HistoryFiles::last(LogId log) const {
  const auto after = index_.upper_bound({log, UINT64_MAX});
  return after != index_.begin() && std::prev(after)->first.log == log ? std::prev(after)->first.number : 0;
}

uint64_t HistoryFiles::bytes_above(const Clock& clock) const {
  uint64_t sum = 0;
  for (const auto& [end, file] : index_) sum += clock.covers(end) ? 0 : file.bytes;
  return sum;
}

void HistoryFiles::insert(const File& file) {
  index_.emplace(file.end, file);
  bytes_ += file.bytes + options_.file_overhead;
}

void HistoryFiles::add(const Dot& end, SharedRun run) {
  const File file{end, run.first(), run.size(), ++last_added_};
  insert(file);
  queued_bytes_ += file.bytes;
  queued_.push_back({file, std::move(run).take_pieces()});
}

void HistoryFiles::remove(FileIndex::const_iterator file) {
  bytes_ -= file->second.bytes + options_.file_overhead;
  if (std::erase_if(queued_, [file](const Write& write) { return write.file.end == file->first; }) > 0) {
    queued_bytes_ -= file->second.bytes;
  } else {
    removals_.push_back(file->second.name());
  }
  index_.erase(file);
}

void HistoryFiles::release(const std::optional<Clock>& clock) {
  for (auto file = index_.begin(); file != index_.end();) {
    if (!clock || clock->covers(file->first)) {
      remove(file++);
    } else {
      file = index_.upper_bound({file->first.log, UINT64_MAX});
    }
  }
}

void HistoryFiles::lose(Dot end) {
  if (!index_.contains(end)) return;
  note_lost(end);
  remove(index_.find(end));
}

void HistoryFiles::lose_oldest() {
  auto oldest = index_.begin();
  for (auto file = oldest; file != index_.end(); file = index_.upper_bound({file->first.log, UINT64_MAX})) {
    if (file->second.sequence < oldest->second.sequence) oldest = file;
  }
  lose(oldest->first);
}

// ---- jobs

void HistoryFiles::drive(uint64_t spare_bytes, Time now) {
  loaded_.reset();
  if (has_result(read_)) finish_read();
  if (has_result(update_)) finish_update();
  if (has_result(write_back_)) write_back_.get();
  const bool is_old = now - updated_at_ > kHistorySecond;
  is_stalled_ = update_.valid() && is_old;
  if (update_.valid()) return;
  if (!write_back_.valid() && !cached_.empty()) start_write_back();
  // An update without changes measures the free space.
  if (!queued_.empty() || !removals_.empty() || (is_old && bytes_ > 0)) start_update(spare_bytes, now);
}

void HistoryFiles::start_update(uint64_t spare_bytes, Time now) {
  updated_at_ = now;
  last_writing_ = last_added_;
  writing_bytes_ = std::exchange(queued_bytes_, 0);
  for (const Write& write : queued_) cached_.emplace_back(now, write.file);
  std::vector<std::string> names;
  for (; !removals_.empty() && names.size() < kFilesPerJob; removals_.pop_back()) names.push_back(removals_.back());
  update_ = std::async(launch_, &HistoryFiles::update, this, std::exchange(queued_, {}), std::move(names), spare_bytes);
}

void HistoryFiles::finish_update() {
  const Outcome outcome = update_.get();
  is_listed_ = true;
  last_written_ = last_writing_;
  writing_bytes_ = 0;
  for (const std::string& name : outcome.listed) adopt(name);
  for (const Dot& end : outcome.failed) lose(end);
  free_bytes_ = bytes_ > 0 ? outcome.free_bytes : UINT64_MAX;
}

uint64_t HistoryFiles::checksum(const File& file, std::span<const std::string_view> pieces) const {
  return hash64_of_pieces(pieces, hash64(file.name(), options_.owner));
}

bool HistoryFiles::store(const Write& write) const {
  const auto opened = files_.open(path(write.file.name()), OpenMode::kCreate);
  if (!opened) return false;
  std::vector<std::string_view> pieces;
  uint64_t offset = 0;
  for (const SharedBytes& piece : write.pieces) {
    if (!(*opened)->pwrite(piece.view(), offset)) return false;
    pieces.push_back(piece.view());
    offset += piece.size();
  }
  std::string sum;
  Encoder(sum).u64(checksum(write.file, pieces));
  return (*opened)->pwrite(sum, offset).ok();
}

HistoryFiles::Outcome HistoryFiles::update(std::vector<Write> writes, const std::vector<std::string>& removals,
                                           uint64_t spare) const {
  for (const std::string& name : removals) static_cast<void>(files_.unlink(path(name)));
  const bool has_directory = writes.empty() || files_.make_directory(options_.directory).ok();
  Outcome outcome{.free_bytes = std::max(lmdb_store::free_disk_bytes(options_.directory), spare) - spare};
  for (Write& write : writes) {
    if (has_directory && write.file.bytes <= outcome.free_bytes && store(write)) {
      outcome.free_bytes -= write.file.bytes;
    } else {
      outcome.failed.push_back(write.file.end);
    }
    write.pieces.clear();
  }
  return outcome;
}

// The kernel would write the files in bursts that delay the journal's syncs. A file that is released within a second
// never reaches the disk.
void HistoryFiles::start_write_back() {
  std::vector<File> due;
  for (; !cached_.empty() && due.size() < kFilesPerJob; cached_.pop_front()) {
    const auto& [written_at, file] = cached_.front();
    if (!index_.contains(file.end)) continue;
    if (updated_at_ - written_at < kHistorySecond) break;
    due.push_back(file);
  }
  if (due.empty()) return;
  write_back_ = std::async(launch_, [this, due] {
    for (const File& file : due) {
      pace_.spend(1 + file.bytes / lmdb_store::kBytesPerRequest);
      const auto opened = files_.open(path(file.name()), OpenMode::kExisting);
      if (opened && !cancelled_) static_cast<void>((*opened)->write_back(0, file.bytes + sizeof(uint64_t)));
    }
  });
}

std::shared_ptr<const DecodedRun> HistoryFiles::read(const Dot& dot) {
  const File& file = find(dot)->second;
  if (loaded_ && loaded_end_ == file.end) return loaded_;
  if (read_.valid() || file.sequence > last_written_) return nullptr;
  reading_ = file.end;
  read_ = std::async(launch_, &HistoryFiles::load, this, file);
  return nullptr;
}

void HistoryFiles::finish_read() {
  loaded_ = read_.get();
  loaded_end_ = reading_;
  if (loaded_ || !index_.contains(reading_)) return;
  log_warning(path(index_.at(reading_).name()) + " is damaged or missing; a lagging replica may need a state transfer");
  lose(reading_);
}

std::shared_ptr<const DecodedRun> HistoryFiles::load(const File& file) const {
  const auto opened = files_.open(path(file.name()), OpenMode::kExisting);
  if (!opened) return nullptr;
  const Result<uint64_t> size = (*opened)->size();
  if (!size || *size != file.bytes + sizeof(uint64_t)) return nullptr;
  std::string bytes(*size, '\0');
  const uint64_t read_before = bytes_read_from_disk();
  if (!(*opened)->pread(bytes.data(), bytes.size(), 0)) return nullptr;
  pace_.spend((bytes_read_from_disk() - read_before) / lmdb_store::kBytesPerRequest);
  const auto sum = load_le<uint64_t>(bytes.data() + file.bytes);
  bytes.resize(file.bytes);
  const std::string_view whole = bytes;
  if (sum != checksum(file, {&whole, 1})) return nullptr;
  return std::make_shared<const DecodedRun>(EncodedRun{file.first, std::move(bytes)});
}

}  // namespace capstan
