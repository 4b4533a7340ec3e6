// A chunk of BF.SCANDUMP and BF.LOADCHUNK, and its encoding (lmdb-store/FORMAT.md). capstan-admin writes chunks too.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "formats/bloom/filter_layout.h"
#include "formats/rdb/checksum.h"

namespace capstan::bloom {

inline constexpr std::string_view kChunkMagic = "CAPSBF01";
// With all layers, a chunk stays below the lowest proto-max-bulk-len.
inline constexpr size_t kMaxChunkBlocks = 1024;

struct Chunk {
  uint64_t source = 0;                                  // LoadProgress::source
  uint64_t from = 0;                                    // the iterator that BF.SCANDUMP was given
  uint64_t to = 0;                                      // the iterator that it replied
  std::vector<std::pair<uint64_t, Block>> blocks = {};  // by rising address
  std::vector<std::pair<Layer, uint64_t>> layers = {};  // with their item counts
};

inline std::string encode_chunk(const Chunk& chunk) {
  std::string bytes(kChunkMagic);
  Encoder out(bytes);
  out.u64(chunk.source);
  out.u64(chunk.from);
  out.u64(chunk.to);
  out.u32(static_cast<uint32_t>(chunk.blocks.size()));
  for (const auto& [address, bits] : chunk.blocks) {
    out.u64(address);
    out.raw(view_of(bits));
  }
  for (const auto& [layer, items] : chunk.layers) {
    out.raw(layer.description());
    out.u64(items);
  }
  out.u64(rdb::crc64(bytes));
  return bytes;
}

}  // namespace capstan::bloom
