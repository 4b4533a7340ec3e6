// The one interface between a shard's command evaluation and replication: a log commits a record and returns the
// condition that the reply must wait for. Belongs to the shard's worker.
#pragma once

#include <string>

#include "base/hlc.h"
#include "base/result.h"
#include "lmdb-store/journal/journal.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "server/replication/group_member.h"

namespace capstan {

// Types of journal entries (FORMAT.md, "Journal entries"); raft_journal.h has the others.
inline constexpr uint8_t kIdentityEntry = 1;  // the STRONG log's identity, and what a power failure may lose
inline constexpr uint8_t kRecordEntry = 2;    // a record of the STRONG log

// The condition that a reply waits for. RecordCommitter::fate() tells whether it is met.
struct Completion {
  enum class Kind : uint8_t { kNothing, kSync, kRaft };
  Kind kind = Kind::kNothing;
  lmdb_store::Position position = 0;  // kSync: of the journal
  ReplyGate gate;                     // kRaft: a commit or a read index
  bool follows_commit = false;        // kRaft: the reply must not pass those that wait for a commit
};

class ReplicationLog {
 public:
  virtual ~ReplicationLog() = default;

  // The dot and the context of the next record. `writes`: the command may have an effect.
  virtual Dot next_dot(bool writes) = 0;
  virtual const Clock& next_context() = 0;
  // Errors: kFull if the journal has no room; kInvalid with a message for the client. Nothing was done then.
  // Only a Raft log is given `receipts`.
  virtual Result<> commit(const Record& record, std::string_view receipts) = 0;
  // Of the command that was just evaluated. `wrote`: it committed a record.
  virtual Completion completion(bool wrote, GroupMember::Saw saw) = 0;
};

// All levels on a single node. A record is committed with the journal batch of its loop iteration. The worker holds
// back the output of the whole iteration until then, so no reply has a condition of its own.
class SingleNodeLog final : public ReplicationLog {
 public:
  // All references outlive the log. `boot` identifies this boot of the system.
  SingleNodeLog(ShardId shard, LogId id, lmdb_store::Journal& journal, lmdb_store::Keyspace& keyspace,
                HybridClock& clock, const std::string& boot, const bool& tail_may_be_lost);

  Dot next_dot(bool) override { return next_; }
  const Clock& next_context() override { return keyspace_.meta().applied(); }
  Result<> commit(const Record& record, std::string_view) override;
  Completion completion(bool, GroupMember::Saw) override { return {}; }

 private:
  bool identity_is_journaled() const;
  Result<> journal_identity();

  const ShardId shard_;
  Dot next_;
  lmdb_store::Journal& journal_;
  lmdb_store::Keyspace& keyspace_;
  HybridClock& clock_;
  const std::string& boot_;
  const bool& tail_may_be_lost_;
};

// STRONG in a cluster. Precondition of all methods: member.serves_reads().
class RaftLog final : public ReplicationLog {
 public:
  explicit RaftLog(GroupMember& member) : member_(member) {}

  Dot next_dot(bool) override { return {member_.log(), member_.next_number()}; }
  const Clock& next_context() override { return context_ = member_.next_context(); }
  Result<> commit(const Record& record, std::string_view receipts) override;
  Completion completion(bool wrote, GroupMember::Saw saw) override;

 private:
  GroupMember& member_;
  Clock context_;
};

// EVENTUAL and LOCAL in a cluster. Precondition of all methods: is_whole(member.recovery()).
class OwnWriterLog final : public ReplicationLog {
 public:
  OwnWriterLog(GroupMember& member, const lmdb_store::Journal& journal, const lmdb_store::Keyspace& keyspace,
               const bool& tail_may_be_lost)
      : member_(member), journal_(journal), keyspace_(keyspace), tail_may_be_lost_(tail_may_be_lost) {}

  Dot next_dot(bool writes) override { return writes ? member_.writers().next() : Dot{}; }
  const Clock& next_context() override { return keyspace_.meta().applied(); }
  Result<> commit(const Record& record, std::string_view) override { return member_.write(record); }
  Completion completion(bool wrote, GroupMember::Saw saw) override;

 private:
  GroupMember& member_;
  const lmdb_store::Journal& journal_;
  const lmdb_store::Keyspace& keyspace_;
  const bool& tail_may_be_lost_;
  lmdb_store::Position last_write_ = 0;
};

}  // namespace capstan
