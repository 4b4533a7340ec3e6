#include "server/node/sentinel/node_id.h"

#include "base/hash.h"

namespace capstan {
namespace {

void append_hex(std::string& text, uint64_t value, size_t digits) {
  for (size_t i = digits; i-- > 0;) text.push_back("0123456789abcdef"[value >> (4 * i) & 15]);
}

}  // namespace

// 160 bits of XXH3. No part of the configuration has a NUL byte, so that no two pairs of names make the same text.
std::string node_id(std::string_view cluster_name, std::string_view node_name) {
  std::string text(cluster_name);
  text.append(1, '\0').append(node_name);
  const Hash128 hash = hash128(text);
  std::string id;
  append_hex(id, hash.high, 16);
  append_hex(id, hash.low, 16);
  append_hex(id, hash64(text, hash.low), 8);
  return id;
}

}  // namespace capstan
