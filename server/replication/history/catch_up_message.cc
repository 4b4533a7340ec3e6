#include "server/replication/history/catch_up_message.h"

#include <string>
#include <utility>

#include "cluster/net/words.h"

namespace capstan {
namespace {

bool read_history_batch(WordReader& in, LogId raft_log, CatchUpMessage& batch) {
  batch.id = in.number<uint64_t>();
  batch.peer = in.number<consensus::PeerId>();
  batch.term = in.number<consensus::Term>();
  batch.bytes_left = in.number<uint64_t>();
  batch.is_from_files = in.number<unsigned>() != 0;
  while (in.more()) {
    const LogId log{in.number<uint64_t>()};
    const auto first = in.number<uint64_t>();
    if (log.agreed() ? log != raft_log : log == LogId{}) return false;
    const std::string_view bytes = in.next();
    batch.bytes += bytes.size();
    const auto [run, is_new] = batch.runs.try_emplace(log, EncodedRun{first, std::string(bytes)});
    if (!is_new || !run->second.contains(first)) return false;
  }
  return true;
}

}  // namespace

Result<CatchUpMessage> CatchUpMessage::decode(std::span<const std::string_view> words, LogId raft_log) {
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  CatchUpMessage message;
  bool is_valid = true;
  if (kind == "at") {
    message.clock = in.value<Clock>();
  } else if (kind == "ask") {
    message.kind = Kind::kQuestion;
    message.clock = in.value<Clock>();
    message.id = in.number<uint64_t>();
  } else if (kind == "batch") {
    message.kind = Kind::kBatch;
    is_valid = read_history_batch(in, raft_log, message);
  } else {
    return Error{ErrorCode::kNotFound, "a newer message about the log history"};
  }
  if (!is_valid || !in.ok()) return Error{ErrorCode::kInvalid, "a malformed message about the log history"};
  return message;
}

}  // namespace capstan
