#include "quorum/repair/merkle_tree.h"

#include <algorithm>

#include "base/hash.h"

namespace capstan {

MerkleTree::MerkleTree(std::vector<MerkleLeaf> leaves) {
  const auto by_bucket = [](const MerkleLeaf& a, const MerkleLeaf& b) { return a.bucket < b.bucket; };
  // The usual input is a long sorted run followed by a few corrections.
  const auto tail = std::is_sorted_until(leaves.begin(), leaves.end(), by_bucket);
  std::sort(tail, leaves.end(), by_bucket);
  std::inplace_merge(leaves.begin(), tail, leaves.end(), by_bucket);
  for (const MerkleLeaf& leaf : leaves) {
    if (leaves_.empty() || leaves_.back().bucket != leaf.bucket) leaves_.push_back({leaf.bucket, 0});
    leaves_.back().digest += leaf.digest;
    if (leaves_.back().digest == 0) leaves_.pop_back();
  }
  // Key digests do not cover the database, so the bucket is mixed in.
  sums_.push_back(0);
  for (const MerkleLeaf& leaf : leaves_) sums_.push_back(sums_.back() + mix64(leaf.digest, leaf.bucket));
}

uint64_t MerkleTree::hash(Node node) const {
  const auto index_of = [this](Node leaf_node) {
    const auto before = [leaf_node](const MerkleLeaf& leaf) { return kFirstLeaf + leaf.bucket < leaf_node; };
    return static_cast<size_t>(std::partition_point(leaves_.begin(), leaves_.end(), before) - leaves_.begin());
  };
  Node width = 1;
  while (node * width < kFirstLeaf) width *= kFanout;
  const size_t begin = index_of(node * width);
  const size_t end = index_of((node + 1) * width);
  return width == 1 && begin != end ? leaves_[begin].digest : sums_[end] - sums_[begin];
}

std::optional<std::vector<uint64_t>> MerkleTree::children(std::span<const Node> nodes) const {
  if (nodes.size() > kMaxQueryNodes) return std::nullopt;
  std::vector<uint64_t> hashes;
  for (const Node node : nodes) {
    Node ancestor = node;
    while (ancestor >= kFanout) ancestor /= kFanout;
    if (ancestor != kRoot || node >= kFirstLeaf) return std::nullopt;
    for (Node child = 0; child < kFanout; ++child) hashes.push_back(hash(node * kFanout + child));
  }
  return hashes;
}

std::vector<MerkleBucket> differing_buckets(const MerkleTree& a, const MerkleTree& b) {
  std::vector<MerkleLeaf> leaves = a.leaves();
  for (const MerkleLeaf& leaf : b.leaves()) leaves.push_back({leaf.bucket, -leaf.digest});
  const MerkleTree difference(std::move(leaves));
  std::vector<MerkleBucket> buckets;
  for (const MerkleLeaf& leaf : difference.leaves()) buckets.push_back(leaf.bucket);
  return buckets;
}

std::vector<MerkleTree::Node> MerkleDescent::query() const {
  return {open_.begin(), open_.begin() + static_cast<ptrdiff_t>(std::min(open_.size(), MerkleTree::kMaxQueryNodes))};
}

bool MerkleDescent::answer(std::span<const uint64_t> hashes) {
  constexpr MerkleTree::Node kFanout = MerkleTree::kFanout;
  if (hashes.size() != std::min(open_.size(), MerkleTree::kMaxQueryNodes) * kFanout) return false;
  for (; !hashes.empty(); hashes = hashes.subspan(kFanout), open_.pop_front()) {
    for (MerkleTree::Node i = 0; i < kFanout; ++i) {
      const MerkleTree::Node child = open_.front() * kFanout + i;
      if (hashes[i] == local_->hash(child)) continue;
      if (child >= MerkleTree::kFirstLeaf + kMerkleBuckets) return false;
      if (child < MerkleTree::kFirstLeaf) {
        open_.push_back(child);
      } else {
        differences_.push_back({child - MerkleTree::kFirstLeaf, hashes[i]});
      }
    }
  }
  return true;
}

MerkleTree MerkleDescent::remote() const {
  std::vector<MerkleLeaf> leaves = local_->leaves();
  for (const MerkleLeaf& leaf : differences_)
    leaves.push_back({leaf.bucket, leaf.digest - local_->digest(leaf.bucket)});
  return MerkleTree(std::move(leaves));
}

void AscendingList::encode(Encoder& out) const {
  out.varint(values.size());
  uint32_t next = 0;
  for (const uint32_t value : values) {
    out.varint(value - next);
    next = value + 1;
  }
}

AscendingList AscendingList::decode(Decoder& in) {
  AscendingList list;
  uint32_t next = 0;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const uint64_t gap = in.varint();
    if (gap >= MerkleTree::kFirstLeaf - next) in.fail();
    next += static_cast<uint32_t>(gap);
    list.values.push_back(next++);
  }
  return list;
}

void HashList::encode(Encoder& out) const {
  out.varint(values.size());
  for (const uint64_t value : values) out.u64(value);
}

HashList HashList::decode(Decoder& in) {
  HashList list;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) list.values.push_back(in.u64());
  return list;
}

}  // namespace capstan
