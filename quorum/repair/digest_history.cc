#include "quorum/repair/digest_history.h"

#include <absl/container/flat_hash_set.h>

namespace capstan {

void DigestHistory::add(const Dot& dot, Database database, std::string_view key, uint64_t change) {
  if (!valid_) return;
  bytes_ += sizeof(Change) + key.size();
  if (bytes_ > kMaxBytes) return invalidate();
  changes_.push_back({dot, {database, std::string(key)}, change});
}

void DigestHistory::invalidate() {
  valid_ = false;
  changes_ = std::vector<Change>();
}

QualifiedKeys DigestHistory::contended(const Clock& cut) const {
  absl::flat_hash_set<QualifiedKey> beyond_cut;
  QualifiedKeys keys;
  for (const Change& change : changes_) {
    if (!cut.covers(change.dot)) {
      beyond_cut.insert(change.key);
    } else if (beyond_cut.contains(change.key)) {
      keys.insert(change.key);
    }
  }
  return keys;
}

void DigestHistory::rewind(const Clock& cut, const QualifiedKeys& excluded, std::vector<MerkleLeaf>& leaves) const {
  for (const Change& change : changes_) {
    if (cut.covers(change.dot) || excluded.contains(change.key)) continue;
    leaves.push_back({merkle_bucket(change.key.first, slot_of(change.key.second)), -change.digest});
  }
}

}  // namespace capstan
