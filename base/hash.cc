#include "base/hash.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"

namespace capstan {

uint64_t hash64(std::string_view bytes) { return XXH3_64bits(bytes.data(), bytes.size()); }

uint64_t hash64(std::string_view bytes, uint64_t seed) {
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

uint64_t hash64_of_pieces(std::span<const std::string_view> pieces, uint64_t seed) {
  XXH3_state_t state{};
  XXH3_64bits_reset_withSeed(&state, seed);
  for (const std::string_view piece : pieces) XXH3_64bits_update(&state, piece.data(), piece.size());
  return XXH3_64bits_digest(&state);
}

Hash128 hash128(std::string_view bytes) {
  const XXH128_hash_t h = XXH3_128bits(bytes.data(), bytes.size());
  return Hash128{h.high64, h.low64};
}

Hash128 hash128(std::string_view bytes, std::string_view secret) {
  CHECK(secret.size() >= XXH3_SECRET_SIZE_MIN);
  const XXH128_hash_t h = XXH3_128bits_withSecret(bytes.data(), bytes.size(), secret.data(), secret.size());
  return Hash128{h.high64, h.low64};
}

}  // namespace capstan
