// Serializes a key's value in RDB format, whole or in pieces.
#pragma once

#include "formats/rdb/steps.h"
#include "server/eval/evaluation.h"

namespace capstan {

// Is set in the cursors of strings, of small hashes and sets, and of streams with large entries. Release 0.8 sent those
// in fewer pieces, and refuses such a cursor instead of misreading it.
inline constexpr uint64_t kFineCursorBit = uint64_t{1} << 62;

// Appends the piece at `cursor`, and moves the cursor; 0 is both the start and the end. The first piece begins with the
// type. A piece ends soon after `out` reaches `target_bytes`. Pieces fit together only while the key does not change.
// Returns kFound, or kMissing without appending. Throws rdb::FormatError if RDB cannot hold the value.
Lookup dump_value(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes, std::string& out);
// As StringOperations::resident(), for what dump_value() would read.
bool is_piece_resident(Evaluation& evaluation, const KeyRef& key, uint64_t cursor, size_t target_bytes);

// The first cursor of dump_document_members(), and a bit of all its others.
inline constexpr uint64_t kMembersCursor = uint64_t{1} << 61;

// As dump_value(), for a JSON document whose text is too large for one request. It appends top-level members in any
// order, some perhaps twice, each as: varint position, bytes name, bytes text. Other keys have no members.
Lookup dump_document_members(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes,
                             std::string& out);

// The first cursor of dump_document_text(), and a bit of all its others.
inline constexpr uint64_t kTextCursor = uint64_t{1} << 60;

// As dump_value(), for a JSON document that cannot be divided by members. A piece is a range of the text, and each one
// walks the whole document. It appends nothing for other keys.
Lookup dump_document_text(Evaluation& evaluation, const KeyRef& key, uint64_t& cursor, size_t target_bytes,
                          std::string& out);

// Appends a whole collection to `out`, which the caller may empty between the steps. Each step is a short piece, also
// within a stream's groups. The key must not change until they have ended. Throws as dump_value().
rdb::Steps dump_collection(Evaluation& evaluation, KeyRef key, std::string& out);

}  // namespace capstan
