#include "server/commands/data/bloom/chunks.h"

#include "formats/rdb/checksum.h"

namespace capstan::bloom {
namespace {

bool decode_blocks(Decoder& in, Chunk& chunk) {
  const uint32_t count = in.u32();
  if (count > kMaxChunkBlocks) return false;
  chunk.blocks.resize(count);
  uint64_t lowest = chunk.from;
  for (auto& [address, bits] : chunk.blocks) {
    address = in.u64();
    if (address < lowest || address >= chunk.to) return false;
    in.raw(kBlockBytes).copy(bits.data(), kBlockBytes);
    lowest = address + 1;
  }
  return true;
}

bool decode_layers(Decoder& in, Chunk& chunk) {
  while (in.remaining() != 0 && chunk.layers.size() < kMaxStoredLayers) {
    const std::optional<Layer> layer = Layer::parse(in.raw(Layer::kDescriptionBytes));
    if (!layer) return false;
    if (!chunk.layers.empty() && layer->description() <= chunk.layers.back().first.description()) return false;
    chunk.layers.emplace_back(*layer, in.u64());
  }
  return chunk.layers.empty() || chunk.to == kLastIterator;
}

}  // namespace

std::optional<Chunk> decode_chunk(std::string_view bytes) {
  if (!bytes.starts_with(kChunkMagic) || bytes.size() < kChunkMagic.size() + sizeof(uint64_t)) return std::nullopt;
  const std::string_view checked = bytes.substr(0, bytes.size() - sizeof(uint64_t));
  Decoder in(checked.substr(kChunkMagic.size()));
  Chunk chunk{.source = in.u64(), .from = in.u64(), .to = in.u64()};
  if (chunk.from >= chunk.to || chunk.to > kLastIterator) return std::nullopt;
  if (!decode_blocks(in, chunk) || !decode_layers(in, chunk) || !in.done()) return std::nullopt;
  if (rdb::crc64(checked) != load_le<uint64_t>(&bytes[checked.size()])) return std::nullopt;
  return chunk;
}

std::optional<Chunk> dump_chunk(Evaluation& evaluation, const KeyRef& key, const Filter& filter, uint64_t from) {
  CollectionOperations& collections = evaluation.collections();
  Chunk chunk{.source = key.hash, .from = from, .to = kLastIterator};
  bool malformed = false;
  const uint64_t rank = collections.rank(key, lmdb_store::place_by_id(ElementKind::kBloom, view_of(block_id(from))));
  collections.walk(key, rank, false, [&](const Element& element) {
    const std::optional<uint64_t> address = block_address(element.id);
    malformed = !address;
    if (malformed) return false;
    if (chunk.blocks.size() == kMaxChunkBlocks) {
      chunk.to = chunk.blocks.back().first + 1;
      return false;
    }
    block_in(element.value).copy(chunk.blocks.emplace_back(*address, Block()).second.data(), kBlockBytes);
    return true;
  });
  if (malformed) return std::nullopt;
  if (chunk.to == kLastIterator) {
    for (const Filter::CountedLayer& counted : filter.layers())
      chunk.layers.emplace_back(counted.layer, counted.items());
  }
  return chunk;
}

void load_chunk(Evaluation& evaluation, const KeyRef& key, const Chunk& chunk) {
  CollectionOperations& collections = evaluation.collections();
  const bool is_first = chunk.from == 0;
  std::vector<Element> elements;
  const auto put = [&](std::string_view id, std::string_view value) {
    elements.push_back({evaluation.keep(id), evaluation.keep(value)});
  };
  if (is_first) put(kLoadStartId, "");
  put(kLoadProgressId, to_bytes(LoadProgress{chunk.source, chunk.to}));
  for (const auto& [layer, items] : chunk.layers) {
    const Tally tally{.items = items};
    put(view_of(tally.id(layer)), view_of(tally.value()));
  }
  for (auto [address, bits] : chunk.blocks) {
    const auto id = block_id(address);
    // A weak addition that was concurrent with the first chunk may have arrived since.
    if (const auto stored = is_first ? std::nullopt : collections.element(key, view_of(id)))
      std::ranges::transform(bits, block_in(*stored), bits.begin(), std::bit_or<char>());
    put(view_of(id), view_of(bits));
  }
  if (is_first) return collections.assign(key, ElementKind::kBloom, elements);
  collections.put(key, ElementKind::kBloom, elements);
}

}  // namespace capstan::bloom
