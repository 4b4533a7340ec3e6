// What LMDB's state row says of the group (StoredState::group): where the log begins behind the state, and the hard
// state at that time.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "base/result.h"
#include "consensus/log.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/retired_writers.h"
#include "server/replication/writers/writer_recovery.h"

namespace capstan {

struct StoredGroup {
  consensus::PeerId self = consensus::kNoPeer;
  LogId log;
  consensus::Log::Base base;
  consensus::HardState hard_state;
  bool rebuilt = false;  // the state came from another replica, and the journal may not have the log that led to it
  RetiredWriters retired;
  WriterIdentity writer;  // what this node wrote last; LogId{}: nothing yet
  // Where the journals' part of the log begins, if writers' records keep them from further back; 0: where the state's
  // begins.
  lmdb_store::Position log_position = 0;

  // What a start may take for committed: records were applied before rows contained them, and are still in the log.
  // Without that a leader whose majority lacks them could not commit, nor be the source from which it gets them. What
  // this node wrote last was written behind them, too. journaled: the commit index that the journal has.
  consensus::Index committed(const lmdb_store::Keyspace& keyspace, const WriterRecovery& writers,
                             consensus::Index journaled) const {
    if (keyspace.meta().rebuilding()) return 0;
    return rebuilt ? journaled : std::max({journaled, keyspace.meta().newest()[log], writers.agreed(log)});
  }

  std::string encode() const;
  // kCorrupt if malformed.
  static Result<StoredGroup> decode(std::string_view bytes);
};

}  // namespace capstan
