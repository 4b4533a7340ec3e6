// The replica, Raft group and network that the anti-entropy state machines run on.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "quorum/repair/repair_message.h"

namespace capstan {

class RepairHost {
 public:
  virtual ~RepairHost() = default;

  // --- the network. Messages to a node keep their order and may be lost. send() to self() delivers after the call.
  virtual std::string_view self() const = 0;
  virtual bool connected(std::string_view node) const = 0;
  virtual void send(std::string_view node, const RepairMessage& message) = 0;
  // The bytes of all messages exchanged with other nodes so far.
  virtual uint64_t traffic() const = 0;

  // --- the Raft group
  virtual std::string_view leader() const = 0;
  virtual uint64_t term() const = 0;
  // This replica leads and serves, and the membership is not changing.
  virtual bool may_coordinate() const = 0;
  virtual std::vector<std::string> voters() const = 0;
  // The nodes of the other replicas. No node is in both lists.
  virtual std::vector<std::string> non_voters() const = 0;
  virtual void transfer_leadership(std::string_view node) = 0;

  // --- the replica
  // The state holds exactly the records up to applied().
  virtual bool whole() const = 0;
  virtual const Clock& applied() const = 0;
  virtual std::vector<MerkleLeaf> leaves() const = 0;
  virtual uint64_t key_digest(const QualifiedKey& key) = 0;
  // Reports every applied record to `history`; nullptr ends that.
  virtual void record_digests(DigestHistory* history) = 0;
  // Starts to replace these buckets with those of the source. False: not possible now.
  virtual bool start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets) = 0;
  // The outcome of the last start_repair(); nullopt while it runs.
  virtual std::optional<RepairReport> repair_outcome() const = 0;
};

}  // namespace capstan
