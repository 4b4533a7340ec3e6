// Records: the net effect of one command, transaction or script (model, "Words"). The only thing that changes state, in
// memory, in the journal, in LMDB and on the wire.
//
// A Record in memory does not own its bytes: keys, ids and values are views into the client's buffer, a scratch arena
// or the journal's buffer, whichever it was made from, and are valid only while that is. To keep a record, store its
// encoding (encode_record) and decode it again.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/hlc.h"
#include "base/ids.h"
#include "base/result.h"
#include "quorum/model/clock.h"
#include "quorum/model/dot_list.h"
#include "quorum/model/element_kind.h"
#include "quorum/model/number.h"
#include "quorum/model/packed_elements.h"

namespace capstan {

inline constexpr int64_t kNeverExpires = -1;
// No value grows beyond it, as no string of Redis does; a splice that would is malformed.
inline constexpr uint64_t kMaxValueBytes = uint64_t{512} << 20;

// The kind of write that created a version, where it matters to concurrent writes. The numbers are stored. Only
// replicated shards write anything but kUnmarked, and their data from release 0.1 is all unmarked.
enum class Origin : uint8_t {
  kUnmarked = 0,
  kSet = 1,      // a string that also counts as writing `ttl = never`, with the same timestamp
  kCounter = 2,  // an additive version that is not added to a concurrent weak assignment
  kBitmap = 3,   // a weak SETBIT on a missing key; the value is a bit patch (bit_patch.h)
};

// When a version of a hash field expires. Of two deadlines of one version, the greater by operator<=> counts.
struct Deadline {
  Hlc changed;                    // the timestamp of the amendment that set it; 0 if it came with the put
  int64_t at_ms = kNeverExpires;  // Unix time

  auto operator<=>(const Deadline&) const = default;
  bool is_default() const { return *this == Deadline(); }
};
constexpr bool has_passed(int64_t expire_at_ms, int64_t now_ms) {
  return expire_at_ms != kNeverExpires && expire_at_ms < now_ms;
}

// A mutation of one element: put, remove or amend (which is add, splice, bits, assign or expire).
struct ElementEffect {
  enum class Action : uint8_t {
    kPut = 0,
    kRemove = 1,
    kAdd = 2,
    kSplice = 3,
    kBits = 4,
    kSplices = 5,
    kAssign = 6,
    kExpire = 7,  // changes only the deadline
  };

  Action action = Action::kPut;
  ElementKind kind = ElementKind::kString;
  Origin origin = Origin::kUnmarked;  // put
  // The record's builder's (effects.h): which of its strings holds `value`; 0 for none.
  uint32_t amended = 0;
  std::string_view id;
  // put: the new value. splice: the bytes written at `offset` (the value is padded with zero bytes up to there).
  // bits: the bit patch to add; only strings. splices: a list of splices (splice_list.h).
  // assign: the anchor's value after several additions and splices of one transaction, or its compacted JSON text. The
  // version keeps its dot and the amendments of other logs. Only kinds that hold numbers, only in R.
  std::string_view value;
  // put: an increment of an absent element made it. Only kinds that hold numbers.
  bool additive = false;
  // put: the stamp of the version that it repeats (a TTL put again with its key, model "Expiry"); else the record's.
  [[no_unique_address]] std::optional<Hlc> stamp;
  // put, remove: removes exactly these dots instead of those that the context covers. amend: also removes these dots.
  // Ascending, each once; empty with has_over is legal.
  bool has_over = false;
  DotList over;
  // With has_over: binds these versions, so that removing one removes all (Version::bound). Ascending, each once.
  DotList binds = {};
  // amend: the dot of the version that is changed.
  Dot anchor;
  // add: what is added. Only kinds that hold numbers. From R the value changes in place, from a writer its log's
  // contribution grows.
  Number addend;
  // splice: byte offset. Only strings, only in R; offset + size ≤ kMaxValueBytes.
  uint64_t offset = 0;
  // Only hash fields. put: the version's deadline. expire, add, assign: the anchor's new deadline, unless it is the
  // default.
  Deadline deadline = {};

  // A put or removal in a collection, of which the id and the value say everything.
  bool is_plain() const {
    return !amends() && has_id(kind) && origin == Origin::kUnmarked && !additive && !stamp && !has_over &&
           deadline.is_default();
  }
  bool splices() const { return action == Action::kSplice || action == Action::kSplices; }
  bool amends() const { return action != Action::kPut && action != Action::kRemove; }
};

// All mutations of one key, in this order: remove(key) if set, then at most one effect per element.
struct KeyEffect {
  Database database = 0;
  bool remove = false;
  std::string_view key;
  absl::InlinedVector<ElementEffect, 2> elements;  // room for a SET with a TTL
  PackedElements packed = {};                      // further ones; `elements` has one of their kind and action
};

// A shard's part of a transaction is evaluated some time before it commits. The join treats its effects as if they had
// been written then, so a weak write in between is concurrent with them (docs/internals/model.md, "Transactions").
struct EarlierEvaluation {
  Hlc hlc;  // the timestamp of the record's versions
  // For each writer of which the context covers more than the evaluation saw: the last record that it saw, or number 0.
  // Ascending by log.
  std::vector<Dot> seen;
  bool operator==(const EarlierEvaluation&) const = default;
};

struct Record {
  Dot dot;
  Hlc hlc;
  Clock context;
  // clear(db): before everything else, each at most once, ascending.
  absl::InlinedVector<Database, 1> clears;
  // Each key at most once.
  std::vector<KeyEffect> keys;
  // Of log R: this writer is gone for good, and its log ends at that number, 0 if nobody has any of it
  // (retired_writers.h).
  std::optional<Dot> retires;
  // Only in log R. `hlc` is then the commit time, which all shards' parts share.
  std::optional<EarlierEvaluation> evaluated;

  bool has_effect() const { return !clears.empty() || !keys.empty(); }
  // For a record that is reused as scratch: frees the keys if they were decoded from so many bytes that they are large.
  void free_large_keys(size_t encoded_bytes) {
    constexpr size_t kMaxKeptBytes = 16 << 10;
    if (encoded_bytes > kMaxKeptBytes) [[unlikely]]
      keys = std::vector<KeyEffect>();
  }
  Hlc version_timestamp() const { return evaluated ? evaluated->hlc : hlc; }
  // Turns the record's context into the clock of the versions that its effects replace.
  void limit_to_seen(Clock& clock) const {
    if (!evaluated) return;
    for (const Dot& last : evaluated->seen) clock.set(last.log, last.number);
  }
};

// Encodes all but the log, which whoever stores or sends the record names once for many (grammar: lmdb-store/FORMAT.md,
// "Records and versions"). A context that covers exactly
// the own log up to number − 1 costs one byte. Canonical: equal records, equal bytes.
// context: in place of its own, the same in another form (RetiredWriters::shorten).
// trailer: bytes to append behind the record. The output of a large record grows only once.
void encode_record(const Record& record, const Clock& context, Encoder& out, std::string_view trailer = {});
inline void encode_record(const Record& record, Encoder& out) { encode_record(record, record.context, out); }
// The two parts of that encoding. The number of keys stands between them, as a varint.
void encode_record_head(const Record& record, const Clock& context, Encoder& out);
void encode_key_effects(const Record& record, Encoder& out);
// A list of dots, ascending and each once. Any other list fails the decoder.
void encode_dots(const std::vector<Dot>& dots, Encoder& out);
void decode_dots(Decoder& in, std::vector<Dot>& out);
// The default deadline has no encoding.
void encode_deadline(const Deadline& deadline, Encoder& out);
Deadline decode_deadline(Decoder& in);
// Views in the result point into the decoder's input. Malformed input: kCorrupt.
Result<Record> decode_record(LogId log, Decoder& in);
// The same into a record that is reused, so that replaying millions of them allocates nothing. False if malformed.
// A key's elements beyond `unpacked` (at least 1) stay packed if they can.
[[nodiscard]] bool decode_record_into(LogId log, Decoder& in, Record& out, size_t unpacked = SIZE_MAX);
inline constexpr size_t kUnpackedElements = 8192;
// All but its keys, which stay what they were.
[[nodiscard]] bool decode_record_head_into(LogId log, Decoder& in, Record& out);
// One key's part of an encoded record.
struct EncodedKeyEffect {
  Database database = 0;
  std::string_view key;
  std::string_view bytes;

  // Reads it without storing its elements. After the record's head come the number of keys, as a varint, and these.
  static EncodedKeyEffect skip(LogId log, Decoder& in);
  // Precondition: the bytes are well-formed. The result views them.
  static KeyEffect decode(LogId log, std::string_view bytes);
};
// A hint for prefetching: the first key of an encoded record, or empty.
std::string_view peek_first_key(std::string_view record);

}  // namespace capstan
