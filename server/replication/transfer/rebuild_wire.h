// The messages of a state transfer (rebuild.h): RESP arrays of bulk strings; numbers are decimal:
//   rebuild 3 <shard> ask <rebuild> <from> <clock>   from: the last piece's `next`; at first both are empty
//   rebuild 3 <shard> piece <rebuild> <next> <clock> <its term> <its configuration> <term> <stamp> <retired> <keys>
//                           <since> (<log> <n> <record>ⁿ)…
//   rebuild 3 <shard> gone <rebuild>                 the source cannot go on: start over
//
// <next>: empty, that was the last piece; the same as <from>, no keys this time; else a
// Cursor. <clock>: up to where the records of all logs have come; with keys, what the source had
// applied then. <its term>, <its configuration>: of log R there. <term>: the source's. <stamp>: none that a key names
// is above it. <retired>: RetiredWriters. <since>: a clock, behind which the records begin: what was asked for; of
// writers' logs at first what has settled, so that they come whole from there on ("no journal begins above settled").
// <keys>: per key u8 database, bytes name, u8 (1: further elements of a key that the source began before), bytes state
// (KeyState). The last piece may end with the keys that the source has lost to damage: an entry without a name, with
// the flag 2, whose state is LostKeys.
//
// A *partial* transfer keeps the replica's keys and replaces only some buckets: those in which the source's Merkle tree
// differs, or those that a repair names. The records keep the other buckets current.
//   rebuild 3 <shard> ask-tree <rebuild> <nodes>                the first one fixes the tree; a repair names no nodes
//   rebuild 3 <shard> tree <rebuild> <clock> <since> <hashes>   the nodes' children in the tree as of <clock>
//   rebuild 3 <shard> ask-buckets <rebuild> <from> <clock> <buckets> <end>   as ask, for their sort keys below <end>
//   rebuild 3 <shard> ask-end <rebuild>                         the source need not keep records any longer
// Each of its pieces with keys ends with the losses in <buckets>. The first part of a large collection has the flag 3,
// and a u64 digest of the whole key after its state.
//
// Except in a repair, a replica asks for a *stream*. The source then queues its questions, continues each from <next>
// until that is empty, and takes each <clock> from its own last piece.
//   rebuild 3 <shard> ask-more <rebuild> <pieces> <window>   confirms so many more; <window> bytes may be unconfirmed
//   rebuild 3 <shard> stream <rebuild> <from> <done> <next> …   a piece; <done>: the millionths of keys before <from>
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "cluster/net/words.h"
#include "lmdb-store/rows/lost_keys.h"
#include "quorum/model/key_state.h"

namespace capstan {

inline constexpr std::string_view kRebuildMessage = "rebuild";
inline constexpr std::string_view kRebuildVersion = "3";

namespace rebuild_wire {

inline constexpr std::string_view kAsk = "ask";
inline constexpr std::string_view kAskTree = "ask-tree";
inline constexpr std::string_view kAskBuckets = "ask-buckets";
inline constexpr std::string_view kAskEnd = "ask-end";
inline constexpr std::string_view kTree = "tree";
inline constexpr std::string_view kPiece = "piece";
inline constexpr std::string_view kGone = "gone";
inline constexpr std::string_view kAskMore = "ask-more";
inline constexpr std::string_view kStream = "stream";
inline constexpr size_t kFromWord = 5;  // of a question for keys
inline constexpr size_t kClockWord = 6;
inline constexpr size_t kMaxOpenQuestions = 16;
inline constexpr double kAllDone = 1e6;

enum EntryFlag : uint8_t { kWholeKey, kFurtherPart, kLostKeys, kFirstPart };

Error malformed();
void begin(MessageWriter& message, ShardId shard, std::string_view kind, uint64_t rebuild);
uint64_t sort_key_of(Database database, std::string_view key);

// <from> and <next>: where the walk through all databases is. Keys of one position go in the order of their names.
struct Cursor {
  Database database = 0;
  uint64_t position = 0;  // of KeyScanner::scan()
  // The last element that was sent of a large collection at this position.
  struct Part {
    std::string key;
    std::string element;
  };
  std::optional<Part> part = {};

  // The first of the position's two sort keys.
  uint64_t sort_key() const { return uint64_t{database} << 56 | position << 1; }
  std::string encode() const;
  static bool decode(std::string_view bytes, Cursor& out);
};

// <keys>. The names point into the message.
struct Piece {
  struct Key {
    Database database = 0;
    std::string_view name;
    uint8_t flag = kWholeKey;
    KeyState state;
    uint64_t digest = 0;  // with kFirstPart
  };
  std::vector<Key> keys;
  lmdb_store::LostKeys lost;

  static std::optional<Piece> decode(std::string_view bytes);
};

}  // namespace rebuild_wire
}  // namespace capstan
