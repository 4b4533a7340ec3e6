// The byte grammar is in lmdb-store/FORMAT.md, "Records and versions".
#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/shared_bytes.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/element_value.h"
#include "quorum/model/record.h"
#include "quorum/model/splice_list.h"

namespace capstan {

namespace {

using Action = ElementEffect::Action;

// First byte of a record's body.
enum RecordFlag : uint8_t { kOwnContext = 1, kClears = 2, kRetires = 4, kEvaluatedEarlier = 8 };
// First byte of a key: five bits of database, then these; the two highest bits count the elements.
constexpr uint8_t kDatabaseBits = 0x1f;
constexpr uint8_t kRemovesKey = 0x20;
constexpr unsigned kCountShift = 6;
constexpr uint8_t kCountFollows = 3;
static_assert(kDatabases <= kDatabaseBits + 1);
// First byte of an element: two bits of action, three of kind, then these (the first three of a put, the last of an
// amend).
constexpr unsigned kKindShift = 2;
constexpr uint8_t kAdditiveFlag = 0x20;
constexpr uint8_t kStamped = 0x40;
constexpr uint8_t kOver = 0x80;
constexpr uint8_t kOwnAnchor = 0x20;
// Two first bytes with the unused kind 7: the put of a plain SET, and a prefix for everything that an element's first
// byte has no room for. The prefix is followed by a byte of ExtensionFlags.
constexpr uint8_t kPlainSetHead = 7 << kKindShift;
constexpr uint8_t kExtensionHead = kPlainSetHead | 1;
// A third one stands right before the first byte of an element whose kind needs more bits. The kind follows in a byte,
// and the first byte has that of a field.
constexpr uint8_t kWideKindHead = kPlainSetHead | 2;
constexpr uint8_t kFirstWideKind = 7;
enum ExtensionFlag : uint8_t {
  kExtensionOrigin = 3,
  kExtensionOver = 4,
  kExtensionBinds = 8,
  kExtensionBits = 16,
  kExtensionAssign = 32,
  kExtensionDeadline = 64,
  kExtensionSplices = 128
};

bool names_a_record(const Dot& dot) { return dot.log != LogId() && dot.number != 0; }

// Log R alone retires, and writers only.
bool may_retire(LogId by, LogId writer) { return by.agreed() && !writer.agreed() && writer != LogId(); }

// What the joins rely on, whoever made the effect: checked before it is written and after it was read.
bool has_valid_deadline(const ElementEffect& effect) {
  if (effect.deadline.is_default()) return effect.action != Action::kExpire;
  return effect.kind == ElementKind::kField && effect.action != Action::kRemove &&
         effect.amends() == (effect.deadline.changed != Hlc());
}

bool is_put(const ElementEffect& effect) {
  return is_value_of(effect.kind, effect.value) && (!effect.additive || holds_numbers(effect.kind)) &&
         fits_origin(effect.origin, effect.kind, effect.additive, effect.value);
}

bool is_amend(const ElementEffect& effect, LogId log) {
  if (!names_a_record(effect.anchor)) return false;
  if (effect.action == Action::kAdd) return holds_numbers(effect.kind);
  if (effect.action == Action::kExpire) return effect.value.empty();
  if (effect.action == Action::kAssign)
    return log.agreed() && holds_numbers(effect.kind) && is_value_of(effect.kind, effect.value);
  if (effect.action == Action::kBits) return effect.kind == ElementKind::kString && is_bit_patch(effect.value);
  if (effect.action == Action::kSplices && !is_splice_list(effect.value)) return false;
  const bool fits = effect.offset <= kMaxValueBytes && effect.value.size() <= kMaxValueBytes - effect.offset;
  return fits && log.agreed() && effect.kind == ElementKind::kString;
}

// At least the size of the encoding, unless the record has a very long context or many lists of dots.
size_t expected_bytes(const Record& record) {
  constexpr size_t kHeadBytes = 4096;
  constexpr size_t kFramingBytes = 16;  // of a key or a plain element
  constexpr size_t kOptionBytes = 48;   // further ones of any other element
  size_t bytes = kHeadBytes;
  for (const KeyEffect& key : record.keys) {
    bytes += kFramingBytes + key.key.size() + key.packed.bytes.size();
    for (const ElementEffect& element : key.elements) {
      const bool has_options = element.amends() || element.stamp || element.has_over || !element.deadline.is_default();
      bytes += kFramingBytes + element.id.size() + element.value.size() + (has_options ? kOptionBytes : 0);
    }
  }
  return bytes;
}

// Makes room for a whole record as soon as it turns out to be large. Growing step by step would hold it twice.
struct Reservation {
  const Record* record = nullptr;  // nullptr: there is nothing more to reserve
  size_t begin = 0;                // of the record in the output
  size_t trailer_bytes = 0;

  [[gnu::noinline]] void before_append(std::string& out, size_t bytes) {
    if (record == nullptr || out.size() + bytes - begin < kLargeBytes) return;
    out.reserve(begin + expected_bytes(*std::exchange(record, nullptr)) + trailer_bytes);
  }
};

// Gathers what is small, so that a record of one SET costs one append.
class Writer {
 public:
  // The buffer is a separate object, so that the compiler can keep the position in a register.
  using Buffer = char[192];
  Writer(std::string& out, Buffer& buffer, Reservation* reservation = nullptr)
      : out_(out), buffer_(buffer), reservation_(reservation) {}
  ~Writer() { flush(); }

  void u8(uint8_t value) {
    reserve(1);
    *at_++ = static_cast<char>(value);
  }
  void u64(uint64_t value) {
    reserve(sizeof value);
    store_le(at_, value);
    at_ += sizeof value;
  }
  void varint(uint64_t value) {
    reserve(kMaxVarintBytes);
    at_ = store_varint(at_, value);
  }
  void signed_varint(int64_t value) { varint(zigzag(value)); }
  void bytes(std::string_view bytes) {
    varint(bytes.size());
    raw(bytes);
  }
  void raw(std::string_view bytes) {
    if (bytes.size() <= static_cast<size_t>(std::end(buffer_) - at_)) {
      at_ = std::copy(bytes.begin(), bytes.end(), at_);
    } else {
      flush_for(bytes.size());
      out_.append(bytes);
    }
  }
  // For the parts that encode themselves.
  Encoder encoder() {
    flush();
    return Encoder(out_);
  }

 private:
  void reserve(size_t size) {
    if (static_cast<size_t>(std::end(buffer_) - at_) < size) [[unlikely]] {
      flush_for(size);
    }
  }
  void flush_for(size_t next_bytes) {
    flush();
    if (out_.capacity() - out_.size() < next_bytes + sizeof buffer_ && reservation_ != nullptr) [[unlikely]]
      reservation_->before_append(out_, next_bytes);
  }
  void flush() {
    out_.append(buffer_, static_cast<size_t>(at_ - buffer_));
    at_ = buffer_;
  }

  std::string& out_;
  Buffer& buffer_;
  Reservation* const reservation_;
  char* at_ = buffer_;
};

void encode_dot(const Dot& dot, Writer& out) {
  CHECK(names_a_record(dot));
  out.u64(dot.log.value);
  out.varint(dot.number);
}

void encode_put(const ElementEffect& effect, Writer& out) {
  CHECK(is_put(effect));
  if (effect.stamp) out.u64(effect.stamp->value);
  if (effect.has_over) {
    Encoder dots = out.encoder();
    encode_dots(effect.over, dots);
  }
  out.bytes(effect.value);
}

void encode_amend(const ElementEffect& effect, bool own_anchor, Writer& out) {
  if (own_anchor) {
    out.varint(effect.anchor.number);
  } else {
    encode_dot(effect.anchor, out);
  }
  if (effect.action == Action::kAdd) {
    effect.addend.encode(out);
  } else {
    if (effect.action == Action::kSplice) out.varint(effect.offset);
    out.bytes(effect.value);
  }
}

bool is_plain_set(const ElementEffect& effect) {
  return effect.origin == Origin::kSet && effect.action == Action::kPut && !effect.stamp && !effect.has_over;
}

uint8_t extension_flags(const ElementEffect& effect) {
  const int common = (effect.has_over && !effect.binds.empty() ? kExtensionBinds : 0) |
                     (effect.deadline.is_default() ? 0 : kExtensionDeadline);
  if (effect.action == Action::kPut) return static_cast<uint8_t>(common | static_cast<int>(effect.origin));
  return static_cast<uint8_t>(common | (effect.has_over ? kExtensionOver : 0) |
                              (effect.action == Action::kBits ? kExtensionBits : 0) |
                              (effect.action == Action::kAssign ? kExtensionAssign : 0) |
                              (effect.action == Action::kSplices ? kExtensionSplices : 0));
}

void encode_extension(const ElementEffect& effect, uint8_t flags, Writer& out) {
  out.u8(kExtensionHead);
  out.u8(flags);
  Encoder dots = out.encoder();
  if ((flags & kExtensionOver) != 0) encode_dots(effect.over, dots);
  if ((flags & kExtensionBinds) != 0) encode_dots(effect.binds, dots);
  CHECK(has_valid_deadline(effect));
  if ((flags & kExtensionDeadline) != 0) encode_deadline(effect.deadline, dots);
}

void encode_element(const ElementEffect& effect, LogId log, Writer& out) {
  if (is_plain_set(effect)) {
    out.u8(kPlainSetHead);
    return out.bytes(effect.value);
  }
  if (const uint8_t flags = extension_flags(effect); flags != 0) encode_extension(effect, flags, out);
  const Action action = std::min(effect.action, Action::kSplice);  // the later actions are extensions of it
  const bool amend = effect.amends();
  const bool own_anchor = amend && effect.anchor.log == log;
  auto kind = static_cast<uint8_t>(effect.kind);
  if (kind >= kFirstWideKind) [[unlikely]] {
    out.u8(kWideKindHead);
    out.u8(std::exchange(kind, static_cast<uint8_t>(ElementKind::kField)));
  }
  uint8_t head = static_cast<uint8_t>(action) | kind << kKindShift;
  if (effect.action == Action::kPut) {
    head |= (effect.additive ? kAdditiveFlag : 0) | (effect.stamp ? kStamped : 0) | (effect.has_over ? kOver : 0);
  } else if (own_anchor) {
    head |= kOwnAnchor;
  }
  out.u8(head);
  if (has_id(effect.kind)) {
    out.bytes(effect.id);
  } else {
    CHECK(effect.id.empty());
  }
  if (amend) CHECK(is_amend(effect, log));
  if (effect.action == Action::kPut) encode_put(effect, out);
  if (amend) encode_amend(effect, own_anchor, out);
}

void encode_key(const KeyEffect& key, LogId log, Writer& out) {
  CHECK(key.database < kDatabases && (key.remove || !key.elements.empty()));
  const size_t count = key.elements.size() + key.packed.count;
  const auto short_count = static_cast<uint8_t>(std::min<size_t>(count, kCountFollows));
  out.u8(static_cast<uint8_t>(key.database | (key.remove ? kRemovesKey : 0) | short_count << kCountShift));
  out.bytes(key.key);
  if (short_count == kCountFollows) out.varint(count);
  for (const ElementEffect& effect : key.elements) encode_element(effect, log, out);
  if (key.packed.count != 0) out.raw(key.packed.bytes);
}

// Everything of the own log before this record, and nothing else.
bool is_own(const Clock& context, LogId log, uint64_t number) {
  if (number == 1) return context.empty();
  return context.size() == 1 && context[log] == number - 1;
}

Dot decode_dot(Decoder& in) {
  Dot dot;
  dot.log.value = in.u64();
  dot.number = in.varint();
  if (!names_a_record(dot)) in.fail();
  return dot;
}

void decode_put(Decoder& in, uint8_t head, ElementEffect& effect) {
  effect.additive = (head & kAdditiveFlag) != 0;
  if ((head & kStamped) != 0) effect.stamp = Hlc{in.u64()};
  effect.has_over = (head & kOver) != 0;
  if (effect.has_over) decode_dots(in, effect.over.edit());
  effect.value = in.bytes();
  if (!is_put(effect)) in.fail();
}

void decode_amend(Decoder& in, uint8_t head, LogId log, ElementEffect& effect) {
  if ((head & kOwnAnchor) != 0) {
    effect.anchor = Dot{log, in.varint()};
  } else {
    effect.anchor = decode_dot(in);
    if (effect.anchor.log == log) in.fail();
  }
  if (effect.action == Action::kAdd) {
    effect.addend = Number::decode(in);
  } else {
    if (effect.action == Action::kSplice) effect.offset = in.varint();
    effect.value = in.bytes();
  }
  if (!is_amend(effect, log)) in.fail();
}

// After kWideKindHead, it replaces `head` with the element's own first byte.
ElementKind decode_kind(Decoder& in, uint8_t& head) {
  const auto kind_in_head = [&head] { return static_cast<ElementKind>(head >> kKindShift & 7); };
  if (kind_in_head() < ElementKind{kFirstWideKind}) [[likely]]
    return kind_in_head();
  const uint8_t kind = head == kWideKindHead ? in.u8() : 0;
  head = in.u8();
  if (kind < kFirstWideKind || kind >= kElementKinds || kind_in_head() != ElementKind::kField) in.fail();
  return ElementKind{kind};
}

void decode_mutation(Decoder& in, uint8_t head, uint8_t extension, LogId log, ElementEffect& effect) {
  effect.kind = decode_kind(in, head);
  effect.action = static_cast<Action>(head & 3);
  if ((extension & kExtensionBits) != 0 && effect.action == Action::kSplice) effect.action = Action::kBits;
  if ((extension & kExtensionSplices) != 0 && effect.action == Action::kSplice) effect.action = Action::kSplices;
  if ((extension & kExtensionAssign) != 0 && effect.action == Action::kSplice) effect.action = Action::kAssign;
  if ((extension & kExtensionDeadline) != 0 && effect.action == Action::kSplice) effect.action = Action::kExpire;
  if (has_id(effect.kind)) effect.id = in.bytes();
  if (effect.action == Action::kPut) {
    decode_put(in, head, effect);
    return;
  }
  const uint8_t flags = head & (kAdditiveFlag | kStamped | kOver);
  const bool amend = effect.action != Action::kRemove;
  if ((flags & ~(amend ? kOwnAnchor : 0)) != 0) in.fail();
  if (amend) decode_amend(in, head, log, effect);
}

void decode_element(Decoder& in, LogId log, ElementEffect& effect) {
  const uint8_t head = in.u8();
  if (head == kPlainSetHead) {
    effect.origin = Origin::kSet;
    effect.value = in.bytes();
    return;
  }
  if (head != kExtensionHead) return decode_mutation(in, head, 0, log, effect);
  const uint8_t flags = in.u8();
  effect.origin = static_cast<Origin>(flags & kExtensionOrigin);
  effect.has_over = (flags & kExtensionOver) != 0;
  if (effect.has_over) decode_dots(in, effect.over.edit());
  if ((flags & kExtensionBinds) != 0) decode_dots(in, effect.binds.edit());
  if ((flags & kExtensionDeadline) != 0) effect.deadline = decode_deadline(in);
  decode_mutation(in, in.u8(), flags, log, effect);
  if (flags == 0 || flags != extension_flags(effect) || is_plain_set(effect) || !has_valid_deadline(effect)) in.fail();
}

// Returns false, and consumes nothing, unless all `count` elements are plain and like the key's last one. A stream's
// are never packed, because blocked readers and the change feed look at each.
[[gnu::noinline]] bool leave_packed(Decoder& in, LogId log, uint64_t count, KeyEffect& key) {
  const ElementEffect& last = key.elements.back();
  if (!last.is_plain() || last.kind == ElementKind::kEntry) return false;
  Decoder ahead = in;
  ElementEffect element;
  for (uint64_t left = count; left != 0; --left) {
    decode_element(ahead, log, element);
    if (!ahead.ok() || !element.is_plain() || element.kind != last.kind || element.action != last.action) return false;
  }
  key.packed = {in.raw(in.remaining() - ahead.remaining()), count};
  return true;
}

// Returns the number of elements that follow.
[[gnu::always_inline]] inline uint64_t decode_key_head(Decoder& in, KeyEffect& key) {
  const uint8_t head = in.u8();
  key.database = head & kDatabaseBits;
  key.remove = (head & kRemovesKey) != 0;
  key.key = in.bytes();
  uint64_t count = head >> kCountShift;
  if (count == kCountFollows) {
    count = in.varint();
    if (count < kCountFollows) in.fail();
  }
  if (key.database >= kDatabases || (count == 0 && !key.remove)) in.fail();
  return count;
}

void decode_key(Decoder& in, LogId log, size_t unpacked, KeyEffect& key) {
  constexpr size_t kLeastElementBytes = 4;  // of nearly all elements
  uint64_t count = decode_key_head(in, key);
  key.elements.clear();
  key.packed = {};
  // The remaining bytes bound the count of a malformed record.
  if (count > key.elements.capacity()) [[unlikely]]
    key.elements.reserve(std::min<uint64_t>({count, unpacked, in.remaining() / kLeastElementBytes}));
  for (; count != 0 && in.ok(); --count) {
    if (unpacked-- == 0 && leave_packed(in, log, count, key)) return;
    decode_element(in, log, key.elements.emplace_back());
  }
}

void decode_context(Decoder& in, bool own, Record& out) {
  if (!own) {
    out.context.decode_from(in);
    if (is_own(out.context, out.dot.log, out.dot.number)) in.fail();
    return;
  }
  out.context.clear();
  if (out.dot.number > 1) out.context.set(out.dot.log, out.dot.number - 1);
}

void decode_clears(Decoder& in, Record& out) {
  uint64_t left = in.varint();
  if (left == 0) in.fail();
  for (; left != 0 && in.ok(); --left) {
    const Database database = in.u8();
    if (database >= kDatabases || (!out.clears.empty() && database <= out.clears.back())) in.fail();
    out.clears.push_back(database);
  }
}

void decode_retires(Decoder& in, Record& out) {
  const LogId writer{in.u64()};
  out.retires = Dot{writer, in.varint()};
  if (!may_retire(out.dot.log, writer)) in.fail();
}

[[gnu::noinline]] void encode_evaluation(const EarlierEvaluation& evaluated, Encoder out) {
  out.u64(evaluated.hlc.value);
  out.varint(evaluated.seen.size());
  for (const Dot& last : evaluated.seen) {
    out.u64(last.log.value);
    out.varint(last.number);
  }
}

void decode_evaluation(Decoder& in, Record& out) {
  EarlierEvaluation& evaluated = out.evaluated.emplace();
  evaluated.hlc.value = in.u64();
  if (!out.dot.log.agreed()) in.fail();
  LogId before;
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) {
    const LogId writer{in.u64()};
    if (writer <= before || writer.agreed()) in.fail();
    evaluated.seen.push_back({writer, in.varint()});
    before = writer;
  }
}

}  // namespace

[[gnu::noinline]] void encode_dots(const std::vector<Dot>& dots, Encoder& out) {
  Writer::Buffer buffer;
  Writer writer(out.out(), buffer);
  writer.varint(dots.size());
  Dot before;
  for (const Dot& dot : dots) {
    CHECK(before < dot);
    encode_dot(dot, writer);
    before = dot;
  }
}

void PackedElements::take(uint64_t limit, absl::FunctionRef<void(const ElementEffect&)> visit) {
  Decoder in(bytes);
  ElementEffect element;
  for (; limit != 0 && count != 0; --limit, --count) {
    decode_element(in, LogId(), element);
    CHECK(in.ok(), "packed elements are well-formed");
    visit(element);
  }
  bytes = in.rest();
}

void PackedElements::append(const ElementEffect& effect, std::string& out) {
  Writer::Buffer buffer;
  Writer writer(out, buffer);
  encode_element(effect, LogId(), writer);
}

void encode_deadline(const Deadline& deadline, Encoder& out) {
  out.varint(deadline.changed.value);
  out.signed_varint(deadline.at_ms);
}

Deadline decode_deadline(Decoder& in) {
  const Deadline deadline{Hlc{in.varint()}, in.signed_varint()};
  if (deadline.is_default() || deadline.at_ms < kNeverExpires) in.fail();
  return deadline;
}

void decode_dots(Decoder& in, std::vector<Dot>& out) {
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) {
    const Dot dot = decode_dot(in);
    if (!out.empty() && dot <= out.back()) in.fail();
    out.push_back(dot);
  }
}

namespace {

void write_head(const Record& record, const Clock& context, Writer& out) {
  CHECK(names_a_record(record.dot));
  const bool own = is_own(context, record.dot.log, record.dot.number);
  out.varint(record.dot.number);
  out.u64(record.hlc.value);
  out.u8((own ? kOwnContext : 0) | (record.clears.empty() ? 0 : kClears) | (record.retires ? kRetires : 0) |
         (record.evaluated ? kEvaluatedEarlier : 0));
  if (!own) {
    Encoder clock = out.encoder();
    context.encode(clock);
  }
  if (!record.clears.empty()) {
    out.varint(record.clears.size());
    for (const Database database : record.clears) out.u8(database);
  }
  if (record.retires) {
    CHECK(may_retire(record.dot.log, record.retires->log));
    out.u64(record.retires->log.value);
    out.varint(record.retires->number);
  }
  if (record.evaluated) encode_evaluation(*record.evaluated, out.encoder());
}

}  // namespace

[[gnu::flatten]] void encode_record(const Record& record, const Clock& context, Encoder& encoder,
                                    std::string_view trailer) {
  Writer::Buffer buffer;
  Reservation reservation{&record, encoder.out().size(), trailer.size()};
  Writer out(encoder.out(), buffer, &reservation);
  write_head(record, context, out);
  out.varint(record.keys.size());
  for (const KeyEffect& key : record.keys) encode_key(key, record.dot.log, out);
  if (!trailer.empty()) out.raw(trailer);
}

void encode_record_head(const Record& record, const Clock& context, Encoder& encoder) {
  Writer::Buffer buffer;
  Writer out(encoder.out(), buffer);
  write_head(record, context, out);
}

[[gnu::flatten]] void encode_key_effects(const Record& record, Encoder& encoder) {
  Writer::Buffer buffer;
  Writer out(encoder.out(), buffer);
  for (const KeyEffect& key : record.keys) encode_key(key, record.dot.log, out);
}

bool decode_record_head_into(LogId log, Decoder& in, Record& out) {
  out.dot = Dot{log, in.varint()};
  out.hlc.value = in.u64();
  const uint8_t flags = in.u8();
  if (!names_a_record(out.dot) || (flags & ~(kOwnContext | kClears | kRetires | kEvaluatedEarlier)) != 0) in.fail();
  decode_context(in, (flags & kOwnContext) != 0, out);
  out.clears.clear();
  if ((flags & kClears) != 0) decode_clears(in, out);
  out.retires.reset();
  if ((flags & kRetires) != 0) decode_retires(in, out);
  out.evaluated.reset();
  if ((flags & kEvaluatedEarlier) != 0) decode_evaluation(in, out);
  return in.ok();
}

bool decode_record_into(LogId log, Decoder& in, Record& out, size_t unpacked) {
  if (!decode_record_head_into(log, in, out)) return false;
  const uint64_t count = in.varint();
  constexpr size_t kLeastKeyBytes = 4;  // of nearly all keys
  if (count > out.keys.capacity()) [[unlikely]]
    out.keys.reserve(std::min<uint64_t>(count, in.remaining() / kLeastKeyBytes));
  size_t read = 0;  // entries that are there already keep their memory
  for (; read < count && in.ok(); ++read) {
    if (read == out.keys.size()) out.keys.emplace_back();
    decode_key(in, log, unpacked, out.keys[read]);
  }
  out.keys.resize(read);
  return in.ok();
}

EncodedKeyEffect EncodedKeyEffect::skip(LogId log, Decoder& in) {
  const std::string_view rest = Decoder(in).rest();
  KeyEffect head;
  for (uint64_t left = decode_key_head(in, head); left != 0 && in.ok(); --left) {
    ElementEffect element;
    decode_element(in, log, element);
  }
  return {head.database, head.key, rest.substr(0, rest.size() - in.remaining())};
}

KeyEffect EncodedKeyEffect::decode(LogId log, std::string_view bytes) {
  Decoder in(bytes);
  KeyEffect effect;
  decode_key(in, log, SIZE_MAX, effect);
  CHECK(in.done(), "a key's effect is well-formed");
  return effect;
}

std::string_view peek_first_key(std::string_view record) {
  Decoder in(record);
  in.varint();  // number
  in.u64();     // timestamp
  const uint8_t flags = in.u8();
  if ((flags & ~kOwnContext) != 0) return {};
  for (uint64_t dots = flags == kOwnContext ? 0 : in.varint(); dots != 0 && in.ok(); --dots) decode_dot(in);
  in.varint();  // number of keys
  in.u8();      // database
  return in.bytes();
}

Result<Record> decode_record(LogId log, Decoder& in) {
  Record record;
  if (!decode_record_into(log, in, record)) return Error{ErrorCode::kCorrupt, "a record does not follow its grammar"};
  return record;
}

}  // namespace capstan
