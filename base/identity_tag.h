// The random identities of new disks and STRONG logs carry a tag that tells which directives their release honours. A
// shard's clock names every log that ever wrote to it, and travels with its data. So each replica can tell whether a
// release that ignored a directive created the shard, without any extra state. An identity from before the tags has
// one by a chance of 2^-22.
#pragma once

#include <cstdint>

namespace capstan {

// Each generation honours the directives of the earlier ones too.
enum class Generation : uint8_t { kUntagged, kEviction, kMinReplicas, kNewest = kMinReplicas };

inline constexpr uint64_t kIdentityTagMask = 0x7fff'ff00'0000'0000;
inline constexpr uint64_t kEvictionTag = 0x4ca9'5700'0000'0000;
inline constexpr uint64_t kMinReplicasTag = 0x4ca9'5800'0000'0000;

// With kUntagged the identity stays as it is.
constexpr uint64_t with_identity_tag(uint64_t identity, Generation generation = Generation::kNewest) {
  if (generation == Generation::kUntagged) return identity;
  return (identity & ~kIdentityTagMask) | (generation == Generation::kEviction ? kEvictionTag : kMinReplicasTag);
}

constexpr Generation generation_of(uint64_t identity) {
  const uint64_t tag = identity & kIdentityTagMask;
  if (tag == kMinReplicasTag) return Generation::kMinReplicas;
  return tag == kEvictionTag ? Generation::kEviction : Generation::kUntagged;
}

// From release 0.9 on, disks have this tag in place of their generation's. A cluster whose founders all have it is of
// the generation kMinReplicas, and its default is `command-scope cluster`. Logs never have it, so nodes of 0.8 know
// the generation of every log in their cluster.
inline constexpr uint64_t kClusterScopeTag = 0x4ca9'5900'0000'0000;

constexpr uint64_t with_disk_tag(uint64_t identity) { return (identity & ~kIdentityTagMask) | kClusterScopeTag; }
constexpr bool has_disk_tag(uint64_t identity) { return (identity & kIdentityTagMask) == kClusterScopeTag; }

}  // namespace capstan
