// The Merkle tree of a shard, and the descent that finds the leaves in which two trees differ. No I/O.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/slot.h"

namespace capstan {

// A leaf of the tree: the keys of one slot of one database. Buckets are numbered in key order.
using MerkleBucket = uint32_t;
inline constexpr MerkleBucket kMerkleBuckets = MerkleBucket{kDatabases} * kSlots;
constexpr MerkleBucket merkle_bucket(Database database, Slot slot) { return MerkleBucket{database} * kSlots + slot; }
constexpr Database bucket_database(MerkleBucket bucket) { return static_cast<Database>(bucket / kSlots); }
constexpr Slot bucket_slot(MerkleBucket bucket) { return static_cast<Slot>(bucket % kSlots); }

struct MerkleLeaf {
  MerkleBucket bucket = 0;
  uint64_t digest = 0;  // the sum of the bucket's key digests, mod 2^64
  bool operator==(const MerkleLeaf&) const = default;
};

// An immutable snapshot. Only non-empty buckets take memory; inner hashes come from prefix sums.
class MerkleTree {
 public:
  // The children of node n are n * kFanout to n * kFanout + kFanout - 1.
  using Node = uint32_t;
  static constexpr Node kRoot = 1;
  static constexpr Node kFanout = 16;
  static constexpr Node kFirstLeaf = Node{1} << 20;  // the node of bucket 0
  static constexpr size_t kMaxQueryNodes = 1024;
  static_assert(kMerkleBuckets <= kFirstLeaf);

  // The leaves may come in any order. Digests of the same bucket are added.
  explicit MerkleTree(std::vector<MerkleLeaf> leaves);

  const std::vector<MerkleLeaf>& leaves() const { return leaves_; }
  // The hash of a leaf node is its digest. An empty subtree has the hash 0.
  uint64_t hash(Node node) const;
  uint64_t digest(MerkleBucket bucket) const { return hash(kFirstLeaf + bucket); }
  // The hashes of the children of these nodes; nullopt if there are too many nodes or one is not an inner node.
  std::optional<std::vector<uint64_t>> children(std::span<const Node> nodes) const;

 private:
  std::vector<MerkleLeaf> leaves_;  // ascending
  std::vector<uint64_t> sums_;      // sums_[i] covers the first i leaves
};

// In ascending order.
std::vector<MerkleBucket> differing_buckets(const MerkleTree& a, const MerkleTree& b);

// Learns a remote tree by asking only for the subtrees that differ from a local one.
class MerkleDescent {
 public:
  explicit MerkleDescent(std::shared_ptr<const MerkleTree> local) : local_(std::move(local)) {}

  bool done() const { return open_.empty(); }
  // The argument for the remote tree's children().
  std::vector<MerkleTree::Node> query() const;
  // Takes the result. False: it does not fit the query.
  [[nodiscard]] bool answer(std::span<const uint64_t> hashes);

  // Once done: the remote digests of the buckets that differ, ascending; and the whole remote tree.
  const std::vector<MerkleLeaf>& differences() const { return differences_; }
  MerkleTree remote() const;

 private:
  std::shared_ptr<const MerkleTree> local_;
  std::deque<MerkleTree::Node> open_{MerkleTree::kRoot};
  std::vector<MerkleLeaf> differences_;
};

// Strictly ascending buckets or nodes on the wire: a varint count, then varint gaps.
struct AscendingList {
  std::vector<uint32_t> values;

  bool all_buckets() const { return values.empty() || values.back() < kMerkleBuckets; }
  void encode(Encoder& out) const;
  static AscendingList decode(Decoder& in);
};

// Hashes on the wire: a varint count, then a u64 each.
struct HashList {
  std::vector<uint64_t> values;

  void encode(Encoder& out) const;
  static HashList decode(Decoder& in);
};

}  // namespace capstan
