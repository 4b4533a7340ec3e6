// Commands that only a transaction's coordinator sends. Like any call, one with the flag kWrite takes exclusive locks
// on its keys, and any other takes shared locks. Their reply is '+' and a binary result, or an error.
#pragma once

#include <string_view>

#include "server/table/command.h"

namespace capstan {

extern const CommandSpec kLockKeys;    // key…: exclusively, and does nothing else
extern const CommandSpec kShareKeys;   // key…: the same with shared locks
extern const CommandSpec kReadDigest;  // key: 8 bytes, as WATCH compares them
extern const CommandSpec kCopyKey;     // key: copy_whole_key()
extern const CommandSpec kPeekKey;     // key: the same, but it decides no values. See kUndecidedPrefix.
extern const CommandSpec kTakeKey;     // key: as kCopyKey, for a key that is about to change
extern const CommandSpec kSampleKey;   // key id: copy_key_sample(), for a key that is about to change
// client numbers, in kSessionDatabase: records a STRONG ID in a shard other than its request's home. The numbers are
// RequestId::encode_claim(). The result is empty, or the error with which this shard refuses the
// ID, or kRememberedPrefix and the encoded reply if this shard has it.
extern const CommandSpec kClaimId;
inline constexpr char kRememberedPrefix = '=';
// It replaces the '+' in the reply of kPeekKey if the key has siblings, which kCopyKey would decide.
inline constexpr std::string_view kUndecidedPrefix = "?";

// A coordinator that runs a command of the table only to plan another one writes this in place of the command's name.
// Such a probe reports no missing key.
inline constexpr std::string_view kProbeName = " probe";

// --- in a run
// client numbers: as kClaimId, but the run returns unless the ID is new.
extern const CommandSpec kClaimNewId;
// client reply, in kSessionDatabase: replaces the claim with an encoded Remembered, unless a later ID has replaced it.
extern const CommandSpec kRememberReply;
inline bool names_id(const CommandSpec& spec) {
  return &spec == &kClaimId || &spec == &kClaimNewId || &spec == &kRememberReply;
}

// --- with TransactionHeader::in_slices
// For a large collection, kPeekKey and kTakeKey reply only this and a varint, the number of elements.
inline constexpr std::string_view kLargePrefix = "#";
extern const CommandSpec kCopyPiece;    // key cursor: the next cursor of 8 bytes, and copy_key_piece()
extern const CommandSpec kPeekPiece;    // key cursor: the same, but it decides no values
extern const CommandSpec kAddToGuest;   // name cursor piece: the cursor is the one that the piece was read from
extern const CommandSpec kStoreResult;  // key part: takes an ExportedResult
inline bool reads_piece(const CommandSpec& spec) { return &spec == &kCopyPiece || &spec == &kPeekPiece; }
inline bool takes_piece(const CommandSpec& spec) { return &spec == &kAddToGuest || &spec == &kStoreResult; }

// Of a reply of kReadDigest. 0 means that the key is missing; an error gives another number than any key has had.
uint64_t digest_in(std::string_view reply);
// Returns nullptr if it is none of these.
const CommandSpec* find_branch_command(std::string_view name);
inline bool is_branch_command(const CommandSpec& spec) { return find_branch_command(spec.name) == &spec; }
// Whether a coordinator may send the command. It runs scripts itself.
bool runs_in_branch(const CommandSpec& spec);

}  // namespace capstan
