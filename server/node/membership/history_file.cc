#include "server/node/membership/history_file.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "base/hash.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

constexpr const char* kHistoryName = "history";
constexpr uint8_t kHistoryVersion = 1;
constexpr size_t kMaxRememberedDisks = 768;  // with 128 workers each, the file stays below read_file()'s limit

}  // namespace

HistoryFile::~HistoryFile() {
  if (saved_.valid() && !saved_.get()) changed_ = true;
  if (changed_) static_cast<void>(replace_file(directory_, kHistoryName, encode()));
}

Result<> HistoryFile::begin_run(const lmdb_store::JournalRecovery& recovery, bool trusted) {
  if (Result<> loaded = load(); !loaded) return loaded;
  for (const auto& [worker, start, position] : recovery.ends) {
    if (start != first_segment_ || own_.runs.empty()) continue;
    std::vector<uint64_t>& ends = own_.runs.back().positions;
    if (ends.size() <= worker) ends.resize(worker + 1, cluster::RunProgress::kUnknown);
    ends[worker] = position;
  }
  own_.begin_run(static_cast<uint64_t>(wall_us()));
  if (trusted) own_.horizon = own_.runs.back().run;
  first_segment_ = recovery.base + 1;
  Result<> saved = replace_file(directory_, kHistoryName, encode());
  run_is_recorded_ = saved.ok();
  if (saved || saved.error().code != ErrorCode::kFull) return saved;
  own_.runs.pop_back();
  first_segment_ = 0;
  return {};
}

bool HistoryFile::is_outdated(uint64_t disk, const cluster::RunHistory& history) const {
  const auto known = others_.find(disk);
  return known != others_.end() && !history.contains(known->second);
}

void HistoryFile::note_progress(uint64_t disk, const cluster::RunProgress& progress) {
  if (others_.size() >= kMaxRememberedDisks && !others_.contains(disk)) {
    others_.erase(std::min_element(others_.begin(), others_.end(),
                                   [](const auto& a, const auto& b) { return a.second.run < b.second.run; }));
  }
  others_[disk].advance_to(progress);
  changed_ = true;
}

bool HistoryFile::save_in_background() {
  if (saved_.valid()) {
    if (saved_.wait_for(std::chrono::seconds(0)) == std::future_status::timeout) return false;
    if (!saved_.get()) changed_ = true;
  }
  if (std::exchange(changed_, false)) {
    saved_ = std::async(current_platform().has_threads() ? std::launch::async : std::launch::deferred,
                        [this, bytes = encode()] { return replace_file(directory_, kHistoryName, bytes).ok(); });
  }
  return true;
}

std::string HistoryFile::encode() const {
  std::string body;
  Encoder out(body);
  out.u8(kHistoryVersion);
  out.varint(first_segment_);
  own_.encode(out);
  for (const auto& [disk, progress] : others_) {
    out.u64(disk);
    progress.encode(out);
  }
  std::string checksum;
  Encoder(checksum).u64(hash64(body));
  return checksum + body;
}

Result<> HistoryFile::load() {
  const Result<std::optional<std::string>> bytes = read_file(directory_, kHistoryName);
  if (!bytes) return bytes.error();
  if (!*bytes) return {};
  Decoder in(**bytes);
  const uint64_t checksum = in.u64();
  if (!in.ok() || checksum != hash64((*bytes)->substr(sizeof checksum)) || in.u8() != kHistoryVersion) in.fail();
  first_segment_ = static_cast<uint32_t>(in.varint());
  own_ = cluster::RunHistory::decode(in);
  while (in.ok() && in.remaining() > 0) {
    const uint64_t disk = in.u64();
    others_[disk] = cluster::RunProgress::decode(in);
  }
  if (in.done()) return {};
  return Error{ErrorCode::kCorrupt, directory_ + "/" + kHistoryName +
                                        " is damaged. Start with an empty directory to rejoin as a new member"};
}

}  // namespace capstan
