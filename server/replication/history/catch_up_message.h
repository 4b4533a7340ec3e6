// The messages by which a replica catches up from another one's log history (catch_up.h):
//
//   history 1 <shard> at <clock>          the sender has durably applied this; retired writers are omitted
//   history 1 <shard> ask <clock> <id>    it holds this, and wants what follows; repeated until it is answered
//   history 1 <shard> batch <id> <peer> <term> <bytes left> <from files: 0 or 1> [<log> <first> <run>]…
// A batch without runs means that the sender lacks the next record.
#pragma once

#include <map>
#include <span>
#include <string_view>

#include "base/result.h"
#include "server/replication/history/record_run.h"

namespace capstan {

struct CatchUpMessage {
  enum class Kind : uint8_t { kPosition, kQuestion, kBatch };

  // `raft_log` is the shard's. kInvalid: malformed. kNotFound: of a newer version. Precondition: three words or more.
  static Result<CatchUpMessage> decode(std::span<const std::string_view> words, LogId raft_log);

  Kind kind = Kind::kPosition;
  Clock clock;      // of a position or a question
  uint64_t id = 0;  // of a question, and of the batch that answers it

  // --- of a batch
  consensus::PeerId peer = consensus::kNoPeer;
  consensus::Term term = 0;
  uint64_t bytes_left = 0;
  bool is_from_files = false;
  std::map<LogId, DecodedRun> runs;  // none is empty
  uint64_t bytes = 0;                // of the runs
};

}  // namespace capstan
