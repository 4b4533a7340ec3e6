#include "server/node/sentinel/node_id.h"

#include "base/digits.h"
#include "base/hash.h"

namespace capstan {

// 160 bits of XXH3. No part of the configuration has a NUL byte, so that no two pairs of names make the same text.
std::string node_id(std::string_view cluster_name, std::string_view node_name) {
  std::string text(cluster_name);
  text.append(1, '\0').append(node_name);
  const Hash128 hash = hash128(text);
  return hex_number(hash.high) + hex_number(hash.low) + hex_number(hash64(text, hash.low), 8);
}

}  // namespace capstan
