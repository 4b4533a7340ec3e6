// The chunks of BF.SCANDUMP and BF.LOADCHUNK (lmdb-store/FORMAT.md).
//
// An iterator is the address of the next block, so additions do not disturb a dump. The layers travel in the last
// chunk, where their counts cover all the bits that were dumped.
#pragma once

#include "formats/bloom/chunk_format.h"
#include "server/commands/data/bloom/filter.h"

namespace capstan::bloom {

// Returns nullopt for a foreign, damaged or malformed chunk.
std::optional<Chunk> decode_chunk(std::string_view bytes);

// Returns nullopt if it meets a malformed element. Preconditions: the key has this filter; from < kLastIterator.
std::optional<Chunk> dump_chunk(Evaluation& evaluation, const KeyRef& key, const Filter& filter, uint64_t from);
// The first chunk replaces the key. Precondition for the others: the key has loaded the previous chunk.
void load_chunk(Evaluation& evaluation, const KeyRef& key, const Chunk& chunk);

}  // namespace capstan::bloom
