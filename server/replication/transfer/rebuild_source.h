// The sending side of a state transfer (rebuild.h). Belongs to the shard's worker.
#pragma once

#include "base/result.h"
#include "consensus/log.h"
#include "server/replication/history/record_run.h"
#include "server/replication/transfer/rebuild_wire.h"
#include "server/replication/transfer/transfer_audit.h"
#include "server/replication/writers/record_logs.h"

namespace capstan {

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
    const RecordBatch* archived = nullptr;  // the records after continues_from(), if the logs no longer have them
    bool is_streaming = false;
  };
  struct PieceEnd {
    std::string next;
    Clock clock;
    bool has_keys = false;
  };
  // The clock whose following records a question asks for, if any.
  static std::optional<Clock> continues_from(std::span<const std::string_view> words);
  // What to fetch before the answer.
  lmdb_store::WantedRows plan_answer(std::span<const std::string_view> words);
  // Answers an ask. kInvalid: malformed. able: this replica can be a source now.
  Result<> answer(std::span<const std::string_view> words, bool able, const Has& has, int64_t now_ms,
                  resp::OutputBuffer& out);
  // Of the last answer, if that was a piece.
  const std::optional<PieceEnd>& piece_end() const { return piece_end_; }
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
    TransferAudit audit = {};
    TransferLookahead lookahead = {};
    uint64_t own_rebuilds = 0;  // Rebuilder::rebuilds() when it first asked
  };
  struct Walk : rebuild_wire::Cursor {
    const std::vector<MerkleBucket>* only = nullptr;  // the buckets of a partial transfer
    uint64_t end = UINT64_MAX;                        // the sort key before which that stops
    TransferAudit audit;
    std::string_view from;  // as it was asked for

    // The first sort key that has not been sent, not even in part.
    uint64_t reached() const { return std::min(sort_key() + (part ? 1 : 0), end); }
  };
  Helped* find(uint64_t rebuild);
  Helped& enrol(uint64_t rebuild, const Has& has);
  // Both return false if the source cannot go on.
  Result<bool> answer_tree(uint64_t rebuild, WordReader& in, const Has& has, resp::OutputBuffer& out);
  Result<bool> answer_keys(uint64_t rebuild, bool partial, WordReader& in, const Has& has, resp::OutputBuffer& out);
  // False: a value is too large for a message, or the keys are damaged.
  bool write_piece(Helped& helped, Walk walk, const Has& has, resp::OutputBuffer& out);
  bool write_archived(const Helped& helped, const Walk& walk, const Has& has, resp::OutputBuffer& out);
  void write_head(const Helped& helped, const Walk& walk, const Clock& sent, std::string_view keys, const Has& has,
                  MessageWriter& message);
  bool read_keys(Walk& walk, std::string& out);
  bool has_checked_rest(const Walk& walk, TransferLookahead& lookahead);
  void write_lost(const Walk& walk, std::string& out) const;
  void write_bucket(Walk& walk, std::string& out);
  void write_keys(Walk& walk, size_t count, uint64_t end, std::string& out);
  void write_key(Walk& walk, std::string_view key, std::string& out);

  const ShardId shard_;
  const LogId log_;
  lmdb_store::Keyspace& keyspace_;
  const uint64_t piece_bytes_;
  std::vector<Helped> helped_;
  std::optional<PieceEnd> piece_end_;
};

}  // namespace capstan
