#include "server/replication/shared_record.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/hash.h"
#include "base/mutant.h"
#include "base/slot.h"

namespace capstan {
namespace {

// The command that reaches a limit is the entry's last.
constexpr size_t kMaxSharedKeys = 64;
constexpr size_t kMaxSharedBytes = 16 << 10;

bool changes_several_slots(const Record& record) {
  const auto differ = [](const KeyEffect& a, const KeyEffect& b) { return slot_of(a.key) != slot_of(b.key); };
  return std::ranges::adjacent_find(record.keys, differ) != record.keys.end();
}

}  // namespace

bool SharedRecord::is_full() const {
  return keys() >= kMaxSharedKeys || keys_.size() + receipts_.size() >= kMaxSharedBytes;
}

bool SharedRecord::has_key(std::string_view key) const {
  if (is_mutant(SharedRecordMutant::kIgnoresRepeatedKeys)) return false;
  return std::ranges::contains(key_hashes_, hash64(key));
}

bool SharedRecord::can_add(const Record& record) const {
  return record.dot == head_.dot && record.hlc == head_.hlc && record.context == head_.context &&
         std::ranges::none_of(record.keys, [this](const KeyEffect& effect) { return has_key(effect.key); });
}

void SharedRecord::open(const Record& record, const Clock& wire_context, std::string_view mark) {
  CHECK(!is_open());
  mark_ = mark;
  head_.dot = record.dot;
  head_.hlc = record.hlc;
  head_.context = record.context;
  Encoder out(encoded_head_);
  encode_record_head(record, wire_context, out);
}

bool SharedRecord::add(const Record& record, std::string_view receipts, absl::FunctionRef<bool(size_t)> reserve) {
  CHECK(!record.keys.empty() && record.clears.empty() && !record.retires && !record.evaluated,
        "a shared record only changes keys");
  const bool is_first = keys_.empty();
  const size_t before = keys_.size();
  Encoder out(keys_);
  encode_key_effects(record, out);
  const size_t head_bytes = is_first ? encoded_head_.size() + mark_.size() : 0;
  if (!reserve(head_bytes + keys_.size() - before + receipts.size())) {
    keys_.resize(before);
    if (is_first) encoded_head_.clear();
    return false;
  }
  if (is_first) first_bytes_ = keys_.size();
  for (const KeyEffect& effect : record.keys) key_hashes_.push_back(hash64(effect.key));
  if (!mark_.empty() && changes_several_slots(record)) mark_ = {};
  receipts_ += receipts;
  return true;
}

RecordEncoder::Encoded SharedRecord::close() {
  entry_.swap(encoded_head_);
  if (later_effects().empty()) mark_ = {};
  Encoder(entry_).varint(keys() + (mark_.empty() ? 0 : 1));
  entry_.append(keys_).append(mark_).append(receipts_);
  encoded_head_.clear();
  keys_.clear();
  receipts_.clear();
  key_hashes_.clear();
  if (entry_.size() >= kLargeBytes) receipts_.shrink_to_fit();
  return RecordEncoder::from_buffer(entry_);
}

}  // namespace capstan
