// Encodes a long string as several changes: a kReplace with its first bytes, and a kSplice for each further range.
#pragma once

#include <optional>
#include <string>

#include "formats/feed/feed_messages.h"
#include "lmdb-store/keyspace/stored_string.h"

namespace capstan::backup {

// A snapshot sends a longer string in pieces of this size.
inline constexpr uint64_t kStringPieceBytes = 1 << 20;

// Inside a string, SnapshotPosition::element is the offset of the next piece.
std::string encode_string_offset(uint64_t offset);
std::optional<uint64_t> decode_string_offset(std::string_view element);

// `key` supplies the database, the name and the expiry time of the changes that these two append.
void add_string_piece(lmdb_store::StoredString& text, const Change& key, uint64_t offset, uint64_t bytes,
                      std::string& out);
// Appends the whole string, without the zeros between the blocks that weak SETBITs have written.
void add_sparse_string(lmdb_store::StoredString& text, const Change& key, std::string& out);

// Removes the splices that lie beyond the snapshot's position in a string. Later pieces bring their bytes, and a target
// would have to fill the whole gap before them in one record.
void remove_uncopied_splices(const SnapshotPosition& at, std::string& transactions);

}  // namespace capstan::backup
