// Rebuilding a replica from another one (model, "Rebuild"): for a replica that lacks what the leader's log has cut, and
// for one whose disk is new. It takes the source's keys piece by piece while the source serves. With each piece come
// the records that the source has applied since the one before, and they are applied first: so what is here is always a
// part of one state, the source's at the last piece, and with the last key all of it. The source keeps no more of its
// log than what it has written since it was last asked, however large the state is and however long that takes.
//
// The pieces come as a stream, within a window that follows the link's speed. A repair asks for one at a time, and
// pauses twice as long as it took, up to a second. If the source is lost or has cut its log, the transfer starts over.
//
// rebuild_source.h is the other side, and rebuild_wire.h has the messages.
// Both sides belong to the shard's worker.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/hlc.h"
#include "base/ids.h"
#include "base/link_speed.h"
#include "base/result.h"
#include "cluster/net/words.h"
#include "consensus/log.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "resp/output_buffer.h"
#include "server/replication/shard_status.h"
#include "server/replication/transfer/rebuild_buckets.h"
#include "server/replication/writers/record_logs.h"

namespace capstan {

// The rebuild of one replica, from its beginning until it is done or has to start over.
class Rebuild {
 public:
  // What it has when it is done.
  struct Outcome {
    consensus::Term source_term = 0;
    consensus::Log::Base base;  // the last entry that it contains
    RetiredWriters retired;
  };
  enum class State : uint8_t { kCopying, kDone, kFailed };

  // `rebuild` names it among all of this process. The keyspace stays as it is until the first piece comes; one that is
  // older than what is here is refused (a new leader has everything, but may not have applied it yet). hurry: without
  // pauses, because the source cut the log before it was done.
  Rebuild(ShardId shard, LogId log, uint64_t rebuild, std::string source, lmdb_store::Keyspace& keyspace,
          bool hurry = false);

  // Each makes the transfer partial, before the first go_on().
  void keep_equal_buckets();
  // The replica keeps its clock and all other buckets, even those in which the source differs. Precondition: until
  // begun(), the keyspace holds exactly the records of its clock.
  void replace_only(std::vector<MerkleBucket> buckets);
  // As replace_only(), but for the keys that this replica has lost. Once begun, a refused request is repeated for 15
  // seconds in all, because the source may be salvaging or repairing its own file.
  void restore_lost_keys();
  // Not for a repair.
  void allow_stream(uint64_t max_window_bytes) { max_window_bytes_ = max_window_bytes; }
  // The source has applied every record that this replica has, so keys can be copied.
  bool aligned() const { return aligned_; }
  // Of a partial transfer: the keys that it added, removed or changed.
  uint64_t changed_keys() const { return buckets_ ? buckets_->changed_keys() : 0; }
  // Tells the source of a partial transfer that no request will follow.
  void release_source(resp::OutputBuffer& out) const;

  // Asks what is to be asked next, if it is time for that; of the same clock as all times here.
  void go_on(int64_t now_ms, resp::OutputBuffer& out);
  int64_t next_question_ms() const;
  // Takes an answer of the source. kInvalid: malformed; what is begun has failed then.
  Result<> receive(std::span<const std::string_view> words, int64_t now_ms);
  State state() const { return state_; }
  // The source will not answer.
  void give_up() {
    if (state_ != State::kDone) state_ = State::kFailed;
  }
  // 0: unknown. The shortest one counts, because the stream's own queue lengthens the others.
  void set_round_trip(int64_t ms) { round_trip_ms_ = round_trip_ms_ == 0 ? ms : std::min(round_trip_ms_, ms); }
  const std::string& source() const { return source_; }  // the node's name
  // How long it has been waiting for an answer; 0: it is not.
  int64_t waiting_ms(int64_t now_ms) const {
    return question_ || (stream_ && stream_->unconfirmed > 0) ? 0 : now_ms - asked_ms_;
  }
  std::optional<CatchUpProgress> progress() const { return stream_ ? stream_->progress : std::nullopt; }
  uint64_t keys() const { return keys_; }
  // The keyspace is not what it was any more.
  bool begun() const { return begun_; }
  // Once done: the keyspace is whole.
  Outcome finish();
  // What of writers' logs has not settled, and a bit more.
  const RecordLogs& records() const { return records_; }

 private:
  struct Stream {
    int64_t began_ms = 0;
    int64_t received_ms = 0;
    uint64_t bytes = 0;
    LinkSpeed speed = {};      // for two round trips
    uint64_t unconfirmed = 0;  // pieces
    std::optional<CatchUpProgress> progress = {};
  };

  uint64_t window_bytes() const;
  bool may_plan_batch() const;
  void plan_batch();
  void note_streamed(uint64_t bytes, uint64_t done, int64_t now_ms);
  bool partial() const { return descent_ || named_; }
  bool needs_tree() const { return partial() && (!tree_clock_ || (descent_ && !descent_->done())); }
  Result<> take_tree(WordReader& in);
  // False: the clock is too old, and the transfer has failed.
  bool begin_at(const Clock& clock);
  void plan_question(std::string_view next, bool had_keys);
  Result<> take_piece(std::span<const std::string_view> words);
  bool take_records(WordReader& in);
  void join(const Clock& clock, const RetiredWriters& retired);
  bool install(std::string_view keys, std::string_view next);

  const ShardId shard_;
  const LogId log_;
  const uint64_t rebuild_;
  const std::string source_;
  lmdb_store::Keyspace& keyspace_;
  const bool hurry_;
  int64_t round_trip_ms_ = 0;
  State state_ = State::kCopying;
  std::optional<std::string> question_ = "";  // the next one: for a piece from there on
  std::string awaited_from_;                  // of the next piece
  uint64_t max_window_bytes_ = 0;
  std::optional<Stream> stream_;
  unsigned retries_left_ = 0;
  int64_t asked_ms_ = 0;
  int64_t ask_at_ms_ = 0;
  uint64_t keys_ = 0;  // that were installed
  bool begun_ = false;
  bool aligned_ = false;
  std::optional<MerkleDescent> descent_;
  std::optional<std::vector<MerkleBucket>> named_;
  RebuildBuckets::Scope scope_ = RebuildBuckets::Scope::kAllKeys;
  std::optional<Clock> tree_clock_;
  std::optional<RebuildBuckets> buckets_;
  Hlc stamp_;
  Outcome reached_;
  RecordLogs records_;  // of all logs
};

}  // namespace capstan
