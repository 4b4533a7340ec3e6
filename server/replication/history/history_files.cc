#include "server/replication/history/history_files.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "server/process/log.h"

namespace capstan {
namespace {

constexpr consensus::Time kHistorySecond = 1000 * consensus::kMillisecond;
constexpr size_t kFilesPerJob = 64;

// Without threads, get() runs the job.
bool has_result(const auto& job) {
  return job.valid() && job.wait_for(std::chrono::seconds(0)) != std::future_status::timeout;
}

// Unlike that of std::async, the future of a detached thread does not wait for it.
template <typename Job>
auto start_history_job(bool has_threads, Job job) {
  if (!has_threads) return std::async(std::launch::deferred, std::move(job));
  std::packaged_task<std::invoke_result_t<Job>()> task(std::move(job));
  auto result = task.get_future();
  std::thread(std::move(task)).detach();
  return result;
}

}  // namespace

HistoryFiles::HistoryFiles(Platform& platform, Options options, Time now)
    : options_(std::move(options)),
      has_threads_(platform.has_threads()),
      directory_(std::make_shared<HistoryDirectory>(platform, options_.directory, options_.owner)),
      updated_at_(now),
      update_(start_history_job(has_threads_, [directory = directory_] { return directory->list(); })) {}

HistoryFiles::~HistoryFiles() {
  directory_->cancel();
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(is_stalled_ ? 0 : 1);
  if (update_.valid()) update_.wait_until(deadline);
  if (read_.valid()) read_.wait_until(deadline);
  if (write_back_.valid()) write_back_.wait_until(deadline);
}

// ---- the index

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

void HistoryFiles::drive(Time now) {
  loaded_.reset();
  if (has_result(read_)) finish_read();
  if (has_result(update_)) finish_update();
  if (has_result(write_back_)) write_back_.get();
  const bool is_old = now - updated_at_ > kHistorySecond;
  is_stalled_ = update_.valid() && is_old;
  if (update_.valid()) return;
  if (!write_back_.valid() && !cached_.empty()) start_write_back();
  // An update without changes measures the free space.
  if (!queued_.empty() || !removals_.empty() || (is_old && bytes_ > 0)) start_update(now);
}

void HistoryFiles::start_update(Time now) {
  updated_at_ = now;
  last_writing_ = last_added_;
  writing_bytes_ = std::exchange(queued_bytes_, 0);
  for (const Write& write : queued_) cached_.emplace_back(now, write.file);
  std::vector<std::string> names;
  for (; !removals_.empty() && names.size() < kFilesPerJob; removals_.pop_back()) names.push_back(removals_.back());
  auto update = [directory = directory_, writes = std::exchange(queued_, {}), removals = std::move(names)]() mutable {
    return directory->update(std::move(writes), removals);
  };
  update_ = start_history_job(has_threads_, std::move(update));
}

void HistoryFiles::finish_update() {
  const Outcome outcome = update_.get();
  is_listed_ = true;
  last_written_ = last_writing_;
  writing_bytes_ = 0;
  for (const std::string& name : outcome.listed) adopt(name);
  for (const Dot& end : outcome.failed) lose(end);
  room_bytes_ = bytes_ > 0 ? outcome.room_bytes : UINT64_MAX;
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
  write_back_ = start_history_job(has_threads_, [directory = directory_, due] { directory->write_back(due); });
}

std::shared_ptr<const DecodedRun> HistoryFiles::read(const Dot& dot) {
  const File& file = find(dot)->second;
  if (loaded_ && loaded_end_ == file.end) return loaded_;
  if (read_.valid() || file.sequence > last_written_) return nullptr;
  reading_ = file.end;
  read_ = start_history_job(has_threads_, [directory = directory_, file] { return directory->load(file); });
  return nullptr;
}

void HistoryFiles::finish_read() {
  loaded_ = read_.get();
  loaded_end_ = reading_;
  if (loaded_ || !index_.contains(reading_)) return;
  log_warning(directory_->path(index_.at(reading_).name()) +
              " is damaged or missing; a lagging replica may need a state transfer");
  lose(reading_);
}

}  // namespace capstan
