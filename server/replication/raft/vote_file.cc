#include "server/replication/raft/vote_file.h"

#include <charconv>
#include <utility>

#include "lmdb-store/io/fault_guard.h"

namespace capstan {
namespace {

constexpr const char* kVoteFileStem = "vote-";

}  // namespace

VoteFile::VoteFile(lmdb_store::FileSystem& files, const std::string& directory, consensus::PeerId self)
    : files_(files), directory_(directory), prefix_(kVoteFileStem + std::to_string(self) + '-') {
  const auto names = files_.list(directory_);
  if (!names && names.error().code != ErrorCode::kNotFound) lmdb_store::stop_for_storage_failure(names.error().message);
  if (!names) return;
  for (const std::string& name : *names) {
    if (name.starts_with(name_.empty() ? kVoteFileStem : prefix_)) name_ = name;
  }
  create();
}

bool VoteFile::create() {
  if (name_.empty() && files_.open(directory_ + '/' + prefix_ + "0-0", lmdb_store::FileSystem::Open::kCreate)) {
    name_ = prefix_ + "0-0";
  }
  return !name_.empty();
}

bool VoteFile::restore(consensus::HardState& state) const {
  if (!name_.starts_with(prefix_)) return false;  // of a replica that was deleted
  consensus::HardState stored;
  const char* const end = name_.data() + name_.size();
  const char* const dash = std::from_chars(name_.data() + prefix_.size(), end, stored.term).ptr;
  if (dash != end) std::from_chars(dash + 1, end, stored.voted_for);
  const auto order = [](const consensus::HardState& of) {
    return std::pair(of.term, of.voted_for != consensus::kNoPeer);
  };
  if (order(stored) <= order(state)) return false;
  state = stored;
  return true;
}

bool VoteFile::save(const consensus::HardState& state) {
  const std::string name = prefix_ + std::to_string(state.term) + '-' + std::to_string(state.voted_for);
  if (!create() || (name != name_ && !files_.rename(directory_ + '/' + name_, directory_ + '/' + name))) return false;
  name_ = name;
  const Result<> synced = files_.sync_directory(directory_);
  if (!synced && synced.error().code != ErrorCode::kFull) lmdb_store::stop_for_storage_failure(synced.error().message);
  return synced.ok();
}

}  // namespace capstan
