// Releases that can evict keys put a fixed tag into the random identities of new disks and STRONG logs. A shard's clock
// names every log that ever wrote to it, and travels with its data. So each replica can tell whether a release that
// ignored maxmemory created the shard, without any extra state. An older identity has the tag by a chance of 2^-23.
#pragma once

#include <cstdint>

namespace capstan {

inline constexpr uint64_t kIdentityTagMask = 0x7fff'ff00'0000'0000;
inline constexpr uint64_t kIdentityTag = 0x4ca9'5700'0000'0000;

constexpr uint64_t with_identity_tag(uint64_t identity) { return (identity & ~kIdentityTagMask) | kIdentityTag; }
constexpr bool has_identity_tag(uint64_t identity) { return (identity & kIdentityTagMask) == kIdentityTag; }

}  // namespace capstan
