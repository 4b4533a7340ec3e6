// Rebuilding a replica from another one (model, "Rebuild"): for a replica that lacks what the leader's log has cut, and
// for one whose disk is new. It takes the source's keys piece by piece while the source serves. With each piece come
// the records that the source has applied since the one before, and they are applied first: so what is here is always a
// part of one state, the source's at the last piece, and with the last key all of it. The source keeps no more of its
// log than what it has written since it was last asked, however large the state is and however long that takes.
//
// A piece is asked for when the one before is in place, and twice the time has passed that this one took (a second at
// most): so a rebuild takes no more of the source than its replica can take in, and leaves both most of their time for
// others. If the source is lost or has cut its log all the same, it starts over, without the pauses.
//
// Messages over the links, RESP arrays of bulk strings; numbers are decimal:
//   rebuild 3 <shard> ask <rebuild> <from> <clock>   from: the last piece's `next`; at first both are empty
//   rebuild 3 <shard> piece <rebuild> <next> <clock> <its term> <its configuration> <term> <stamp> <retired> <keys>
//                           <since> (<log> <n> <record>ⁿ)…
//   rebuild 3 <shard> gone <rebuild>                 the source cannot go on: start over
//
// <next>: empty, that was the last piece; the same as <from>, the records left no room for keys; else what it says is
// the source's own affair. <clock>: up to where the records of all logs have come; with keys, what the source had
// applied then. <its term>, <its configuration>: of log R there. <term>: the source's. <stamp>: none that a key names
// is above it. <retired>: RetiredWriters. <since>: a clock, behind which the records begin: what was asked for; of
// writers' logs at first what has settled, so that they come whole from there on ("no journal begins above settled").
// <keys>: per key u8 database, bytes name, u8 (1: further elements of a key that the source began before), bytes state
// (KeyState). From protocol version 2 on, the last piece may end with the keys that the source has lost to damage: an
// entry without a name, with the flag 2, whose state is LostKeys.
//
// A *partial* transfer (protocol version 2) keeps the replica's keys and replaces only some buckets: those in which the
// source's Merkle tree differs, or those that a repair names. The records keep the other buckets current.
//   rebuild 3 <shard> ask-tree <rebuild> <nodes>                the first one fixes the tree; a repair names no nodes
//   rebuild 3 <shard> tree <rebuild> <clock> <since> <hashes>   the nodes' children in the tree as of <clock>
//   rebuild 3 <shard> ask-buckets <rebuild> <from> <clock> <buckets>   as ask, but <next> is empty after these buckets
//   rebuild 3 <shard> ask-end <rebuild>                         the source need not keep records any longer
//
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
#include "base/result.h"
#include "consensus/log.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "resp/output_buffer.h"
#include "server/replication/rebuild_buckets.h"
#include "server/replication/record_logs.h"
#include "server/replication/words.h"

namespace capstan {

inline constexpr std::string_view kRebuildMessage = "rebuild";
inline constexpr std::string_view kRebuildVersion = "3";

// What a replica that is a source needs to remember of those that it helps.
class RebuildSource {
 public:
  static constexpr uint64_t kPieceBytes = 256 << 10;

  // piece_bytes: a piece ends with the key, or the element of a large collection, that reaches them.
  RebuildSource(ShardId shard, LogId log, lmdb_store::Keyspace& keyspace, uint64_t piece_bytes = kPieceBytes)
      : shard_(shard), log_(log), keyspace_(keyspace), piece_bytes_(piece_bytes) {}

  // What the source has besides its keys.
  struct Has {
    const consensus::Log& entries;
    const RecordLogs& writers;
    const Clock& settled;  // of them
    const RetiredWriters& retired;
    consensus::Term term;
  };
  // Answers an ask. kInvalid: malformed. able: this replica can be a source now.
  Result<> answer(std::span<const std::string_view> words, bool able, const Has& has, int64_t now_ms,
                  resp::OutputBuffer& out);
  // Records above this clock must not be cut, because somebody will ask for them; nothing: any may. base: of log R, as
  // who lacks what was cut has to start over. Nobody is waited for whose last question is long past.
  std::optional<Clock> needed(consensus::Index base, int64_t now_ms) const;

 private:
  struct Helped {
    uint64_t rebuild = 0;
    Clock has;  // when it asked
    int64_t asked_ms = 0;
    std::optional<MerkleTree> tree = {};  // until the first request for keys
    Clock tree_clock = {};
  };
  // Where the walk through all databases is. Of one position, keys go in the order of their names.
  struct Walk {
    Database database = 0;
    uint64_t position = 0;  // of Keyspace::scan()
    // Of a large collection there, the last element that was written; others are behind it.
    struct Part {
      std::string key;
      std::string element;
    };
    std::optional<Part> part;
    const std::vector<MerkleBucket>* only = nullptr;  // the buckets of a partial transfer; not encoded

    std::string encode() const;
    static bool decode(std::string_view bytes, Walk& out);
  };
  Helped* find(uint64_t rebuild);
  Helped& enrol(uint64_t rebuild, const Has& has);
  // Both return false if the source cannot go on.
  Result<bool> answer_tree(uint64_t rebuild, WordReader& in, const Has& has, resp::OutputBuffer& out);
  Result<bool> answer_keys(uint64_t rebuild, bool partial, WordReader& in, const Has& has, resp::OutputBuffer& out);
  // False: a value is too large for a message.
  bool write_piece(const Helped& helped, Walk walk, const Has& has, resp::OutputBuffer& out);
  void write_lost(const Walk& walk, std::string& out) const;
  void write_bucket(Walk& walk, std::string& out);
  void write_keys(Walk& walk, size_t count, uint64_t end, std::string& out);
  void write_key(Walk& walk, std::string_view key, std::string& out);

  const ShardId shard_;
  const LogId log_;
  lmdb_store::Keyspace& keyspace_;
  const uint64_t piece_bytes_;
  std::vector<Helped> helped_;
};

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

  // Either makes the transfer partial, before the first go_on().
  void keep_equal_buckets();
  // The replica keeps its clock and all other buckets, even those in which the source differs. Precondition: until
  // begun(), the keyspace holds exactly the records of its clock.
  void replace_only(std::vector<MerkleBucket> buckets);
  // Once begun, a refused request is repeated for 15 seconds in all. The source may be salvaging or repairing its own
  // file, and starting over would replace intact keys with the leader's losses.
  void wait_for_source() { retries_left_ = 150; }
  // The source has applied every record that this replica has, so keys can be copied.
  bool aligned() const { return aligned_; }
  // Of a partial transfer: the keys that it added, removed or changed.
  uint64_t changed_keys() const { return buckets_ ? buckets_->changed_keys() : 0; }
  // Tells the source of a partial transfer that no request will follow.
  void release_source(resp::OutputBuffer& out) const;

  // Asks what is to be asked next, if it is time for that; of the same clock as all times here.
  void go_on(int64_t now_ms, resp::OutputBuffer& out);
  int64_t next_question_ms() const { return question_ ? ask_at_ms_ : INT64_MAX; }
  // Takes an answer of the source. kInvalid: malformed; what is begun has failed then.
  Result<> receive(std::span<const std::string_view> words, int64_t now_ms);
  State state() const { return state_; }
  // The source will not answer.
  void give_up() {
    if (state_ != State::kDone) state_ = State::kFailed;
  }
  const std::string& source() const { return source_; }  // the node's name
  // How long it has been waiting for an answer; 0: it is not.
  int64_t waiting_ms(int64_t now_ms) const { return question_ ? 0 : now_ms - asked_ms_; }
  uint64_t keys() const { return keys_; }
  // The keyspace is not what it was any more.
  bool begun() const { return begun_; }
  // Once done: the keyspace is whole.
  Outcome finish();
  // What of writers' logs has not settled, and a bit more.
  const RecordLogs& records() const { return records_; }

 private:
  bool partial() const { return descent_ || named_; }
  bool needs_tree() const { return partial() && (!tree_clock_ || (descent_ && !descent_->done())); }
  Result<> take_tree(WordReader& in);
  // False: the clock is too old, and the transfer has failed.
  bool begin_at(const Clock& clock);
  void plan_question(std::string_view next, bool had_keys);
  Result<> take_piece(std::span<const std::string_view> words);
  bool take_records(WordReader& in);
  void join(const Clock& clock, const RetiredWriters& retired);
  bool install(std::string_view keys);
  bool install_lost(std::string_view encoded);

  const ShardId shard_;
  const LogId log_;
  const uint64_t rebuild_;
  const std::string source_;
  lmdb_store::Keyspace& keyspace_;
  const bool hurry_;
  State state_ = State::kCopying;
  std::optional<std::string> question_ = "";  // the next one: for a piece from there on
  std::string last_question_;
  unsigned retries_left_ = 0;
  int64_t asked_ms_ = 0;
  int64_t ask_at_ms_ = 0;
  uint64_t keys_ = 0;  // that were installed
  bool begun_ = false;
  bool aligned_ = false;
  std::optional<MerkleDescent> descent_;
  std::optional<std::vector<MerkleBucket>> named_;
  std::optional<Clock> tree_clock_;
  std::optional<RebuildBuckets> buckets_;
  Hlc stamp_;
  Outcome reached_;
  RecordLogs records_;  // of all logs
};

}  // namespace capstan
