// The key row of a long string that the compact form cannot describe (FORMAT.md, "Key rows"). It holds the outline of
// quorum/model/long_string.h. The base lies in chunks, as for the compact form, and each block's patches in a further
// row.
#pragma once

#include <optional>

#include "lmdb-store/rows/string_form.h"

namespace capstan::lmdb_store {

inline constexpr uint8_t kShapeOutline = kShapeGeneral | kShapeChunked;
// The chunk number of block 0's patches.
inline constexpr uint32_t kFirstPatchRow = uint32_t{1} << 31;

// The element rows of a string.
struct StringRows {
  uint64_t generation = 0;
  uint64_t base_size = 0;
  uint64_t size = 0;
  uint64_t patch_rows = 0;
};

// Nullopt if the key is no string, or lies wholly in its key row.
inline std::optional<StringRows> string_rows(std::string_view payload) {
  if (StringForm form; parse_string_form(payload, form) && form.has(kShapeChunked)) {
    return StringRows{form.generation, form.size, form.size, 0};
  }
  Decoder in(payload);
  if (in.u8() != kShapeOutline) return std::nullopt;
  return StringRows{in.u64(), in.u64(), in.u64(), in.u64()};
}

inline void write_outline_head(const StringRows& rows, Encoder& out) {
  out.u8(kShapeOutline);
  for (const uint64_t field : {rows.generation, rows.base_size, rows.size, rows.patch_rows}) out.u64(field);
}

// Stands at the KeyState of a general or outline row. It has failed for any other row.
inline Decoder key_state_decoder(std::string_view payload) {
  Decoder in(payload);
  const uint8_t shape = in.u8();
  if (shape == kShapeOutline) {
    in.raw(sizeof(StringRows));
  } else if (shape != kShapeGeneral) {
    in.fail();
  }
  return in;
}

}  // namespace capstan::lmdb_store
