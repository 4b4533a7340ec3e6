#include "lmdb-store/collections/collection_form.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/check.h"

namespace capstan::lmdb_store {

namespace {

constexpr ElementBase kFromZero;

// Shape bits that strings use for something else.
constexpr uint8_t kShapeOneLog = kShapeMarked;
constexpr uint8_t kShapeDeadlines = kShapeAdditive;
constexpr size_t kMaxDeadlinesBytes = kMaxVarintBytes + 2 * sizeof(int64_t);
constexpr size_t kLogNumberBytes = 2 + 8;
constexpr size_t kTreeBytes = 1 + 8;
// Of what has no variable part: shape, kind, met, count, digest, latest and the number of logs before `touched`;
// generation, next page and two trees behind it, or a base.
constexpr size_t kMaxFixedBytes = 3 + 2 * kMaxVarintBytes + 2 * 8 + 2 * 8 + 2 * kTreeBytes;

LogNumber load_log_number(const char* from) { return {load_le<uint16_t>(from), load_le<uint64_t>(from + 2)}; }

char* store_u64(char* to, uint64_t value) {
  store_le(to, value);
  return to + sizeof value;
}

char* store_log_number(char* to, const LogNumber& number) {
  store_le(to, number.log);
  return store_u64(to + sizeof number.log, number.number);
}

CollectionForm::Tree load_tree(const char* from) { return {static_cast<uint8_t>(*from), load_le<uint64_t>(from + 1)}; }

char* store_tree(char* to, const CollectionForm::Tree& tree) {
  *to = static_cast<char>(tree.level);
  return store_u64(to + 1, tree.page);
}

void read_touched(Decoder& in, CollectionForm& form) {
  form.touched.clear();
  const uint64_t count = in.varint();
  if (count == 0 || count > in.remaining() / kLogNumberBytes) return in.fail();
  const std::string_view all = in.raw(count * kLogNumberBytes);
  for (size_t at = 0; at < all.size(); at += kLogNumberBytes) {
    const LogNumber read = load_log_number(all.data() + at);
    if (!form.touched.empty() && form.touched.back().log >= read.log) in.fail();
    LogNumber& added = form.touched.emplace_back();  // copying `read` whole stalls on store forwarding
    added.log = read.log;
    added.number = read.number;
  }
}

// In a short head these fields stand for both `touched` and the base.
void read_only_log(Decoder& in, CollectionForm& form) {
  form.touched.clear();
  LogNumber& last = form.touched.emplace_back();
  form.base.dot.log = last.log = read_log_index(in);
  form.base.dot.number = in.varint();
  last.number = form.base.dot.number + in.varint();
  form.base.hlc = Hlc{form.latest.value - in.varint()};
}

char* store_only_log(char* to, const CollectionForm& form) {
  to = store_varint(to, form.base.dot.log);
  to = store_varint(to, form.base.dot.number);
  to = store_varint(to, form.touched[0].number - form.base.dot.number);
  return store_varint(to, form.latest.value - form.base.hlc.value);
}

void read_deadlines(Decoder& in, CollectionForm& form) {
  form.deadlines = {in.varint(), static_cast<int64_t>(in.u64()), static_cast<int64_t>(in.u64())};
  const auto& [count, first_ms, last_ms] = form.deadlines;
  if (form.kind != ElementKind::kField || count == 0 || count > form.count || first_ms < 0 || last_ms < first_ms)
    in.fail();
}

// The rest of a large one's payload.
bool read_trees(std::string_view bytes, CollectionForm& form) {
  const size_t trees = form.ordered_by_score() || form.deadlines.count != 0 ? 2 : 1;
  if (bytes.size() != 2 * sizeof(uint64_t) + trees * kTreeBytes) return false;
  const char* const at = bytes.data();
  form.generation = load_le<uint64_t>(at);
  form.next_page = load_le<uint64_t>(at + 8);
  form.by_id = load_tree(at + 16);
  form.by_score = form.by_deadline = {};
  if (trees == 2) (form.ordered_by_score() ? form.by_score : form.by_deadline) = load_tree(at + 16 + kTreeBytes);
  form.elements = {};
  return form.count > 0;
}

}  // namespace

void CollectionForm::touch(LogNumber record) {
  const auto at = std::lower_bound(touched.begin(), touched.end(), record.log,
                                   [](const LogNumber& entry, uint16_t log) { return entry.log < log; });
  if (at == touched.end() || at->log != record.log) {
    touched.insert(at, record);
  } else {
    at->number = std::max(at->number, record.number);
  }
}

void CollectionForm::forget_retired(const Clock& applied, const LogDictionary& logs) {
  const auto of_log_r = [&](const LogNumber& record) { return logs.at(record.log).agreed(); };
  const auto* const found = std::find_if(touched.begin(), touched.end(), of_log_r);
  if (found == touched.end()) return;
  LogNumber agreed = *found;
  const auto replaced = [&](const LogNumber& record) {
    const uint64_t index = applied.retired_at(logs.at(record.log));
    if (index == 0 || index > logs.replay_floor()) return false;
    agreed.number = std::max(agreed.number, index);
    return true;
  };
  touched.erase(std::remove_if(touched.begin(), touched.end(), replaced), touched.end());
  touch(agreed);
}

bool CollectionForm::covered_by(const Clock& context, const LogDictionary& logs) const {
  return std::all_of(touched.begin(), touched.end(), [&](const LogNumber& record) {
    return context.covers(Dot{logs.at(record.log), record.number});
  });
}

bool CollectionForm::contains(const Dot& dot, const LogDictionary& logs) const {
  return std::any_of(touched.begin(), touched.end(), [&](const LogNumber& record) {
    return record.number >= dot.number && logs.at(record.log) == dot.log;
  });
}

bool is_collection(std::string_view payload) {
  const int place = payload.empty() ? 0 : static_cast<uint8_t>(payload[0]) & (kShapeInline | kShapeLarge);
  return place == kShapeInline || place == kShapeLarge;
}

[[gnu::flatten]] bool parse_collection_form(std::string_view payload, CollectionForm& form) {
  if (!is_collection(payload) || payload.size() < 3) return false;
  const auto shape = static_cast<uint8_t>(payload[0]);
  form.large = (shape & kShapeLarge) != 0;
  form.has_ttl = (shape & kShapeTtl) != 0;
  if ((shape & ~(kShapeTtl | kShapeDeadlines)) != (form.large ? kShapeLarge : kShapeInline | (shape & kShapeOneLog)))
    return false;
  const auto kind = static_cast<uint8_t>(payload[1]);
  if (!has_id(ElementKind{kind})) return false;
  form.kind = static_cast<ElementKind>(kind);
  form.met = static_cast<uint8_t>(payload[2]);
  Decoder in(payload.substr(3));
  form.count = in.varint();
  form.digest = in.u64();
  form.latest = Hlc{in.u64()};
  const bool one_log = (shape & kShapeOneLog) != 0;
  one_log ? read_only_log(in, form) : read_touched(in, form);
  if (form.has_ttl) {
    const size_t at = payload.size() - in.remaining();
    const size_t size = checked_element(payload.substr(at), kFromZero);
    if (size == 0) return false;
    form.ttl = read_element(payload.data() + at, 0, kFromZero);
    in.raw(size);
  }
  form.deadlines = {};
  form.deadlines_exact = true;
  if ((shape & kShapeDeadlines) != 0) read_deadlines(in, form);
  if (form.large) return in.ok() && read_trees(in.rest(), form);
  if (!one_log) form.base = {{in.u16(), in.u64()}, Hlc{in.u64()}};
  form.elements = in.rest();
  return in.ok() && form.count > 0 && form.count <= kMaxInline;
}

void append_collection_form(const CollectionForm& form, std::string& payload) {
  CHECK(!form.touched.empty(), "a collection of no log");
  const size_t begin = payload.size();
  const size_t ttl_bytes = form.has_ttl ? element_bytes(form.ttl, kFromZero) : 0;
  const bool has_deadlines = form.deadlines.count != 0;
  const bool one_log = !form.large && form.touched.size() == 1 && form.touched[0].log == form.base.dot.log;
  payload.resize(begin + kMaxFixedBytes + form.touched.size() * kLogNumberBytes + ttl_bytes +
                 (has_deadlines ? kMaxDeadlinesBytes : 0));
  char* to = payload.data() + begin;
  *to++ = static_cast<char>((form.large ? kShapeLarge : kShapeInline) | (form.has_ttl ? kShapeTtl : 0) |
                            (has_deadlines ? kShapeDeadlines : 0) | (one_log ? kShapeOneLog : 0));
  *to++ = static_cast<char>(form.kind);
  *to++ = static_cast<char>(form.met);
  to = store_varint(to, form.count);
  to = store_u64(to, form.digest);
  to = store_u64(to, form.latest.value);
  if (one_log) {
    to = store_only_log(to, form);
  } else {
    to = store_varint(to, form.touched.size());
    for (const LogNumber& record : form.touched) to = store_log_number(to, record);
  }
  if (form.has_ttl) to = write_element(to, ttl_bytes, form.ttl, kFromZero);
  if (has_deadlines) {
    to = store_varint(to, form.deadlines.count);
    to = store_u64(to, static_cast<uint64_t>(form.deadlines.first_ms));
    to = store_u64(to, static_cast<uint64_t>(form.deadlines.last_ms));
  }
  if (form.large) {
    to = store_u64(to, form.generation);
    to = store_u64(to, form.next_page);
    to = store_tree(to, form.by_id);
    if (form.ordered_by_score()) to = store_tree(to, form.by_score);
    if (has_deadlines) to = store_tree(to, form.by_deadline);
  } else if (!one_log) {
    to = store_log_number(to, form.base.dot);
    to = store_u64(to, form.base.hlc.value);
  }
  payload.resize(static_cast<size_t>(to - payload.data()));
  if (!form.large) payload.append(form.elements);
}

}  // namespace capstan::lmdb_store
