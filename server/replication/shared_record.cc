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

SharedRecord::KeyPlace SharedRecord::find_key(std::string_view key) const {
  if (key_hashes_.empty() || is_mutant(SharedRecordMutant::kIgnoresRepeatedKeys)) return KeyPlace::kNowhere;
  const auto found = std::ranges::find(key_hashes_, hash64(key));
  if (found == key_hashes_.end()) return KeyPlace::kNowhere;
  return std::cmp_less(found - key_hashes_.begin(), earlier_keys_) ? KeyPlace::kEarlierPart : KeyPlace::kLastPart;
}

bool SharedRecord::can_add(const Record& record, Part part) const {
  const auto is_taken = [&](const KeyEffect& effect) {
    if (part == Part::kNew) return find_key(effect.key) != KeyPlace::kNowhere;
    return earlier_keys_ != 0 && find_key(effect.key) == KeyPlace::kEarlierPart;
  };
  return record.dot == head_.dot && record.hlc == head_.hlc && record.context == head_.context &&
         std::ranges::none_of(record.keys, is_taken);
}

bool SharedRecord::is_last_part(const Record& record) const {
  return record.clears.empty() && encode(record) == effects().substr(earlier_bytes_);
}

// The result is valid until the next call.
std::string_view SharedRecord::encode(const Record& record) const {
  scratch_.clear();
  Encoder out(scratch_);
  encode_key_effects(record, out);
  return scratch_;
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

bool SharedRecord::add(const Record& record, Part part, std::string_view receipts,
                       absl::FunctionRef<bool(size_t)> reserve) {
  CHECK(!record.keys.empty() && record.clears.empty() && !record.retires && !record.evaluated,
        "a shared record only changes keys");
  const bool is_first = keys_.empty();
  const std::string_view encoded = encode(record);
  const size_t head_bytes = is_first ? encoded_head_.size() + mark_.size() : 0;
  const size_t replaced_bytes = part == Part::kNew ? 0 : std::min(last_part_bytes(), encoded.size());
  if (!reserve(head_bytes + encoded.size() - replaced_bytes + receipts.size())) {
    if (is_first) encoded_head_.clear();
    return false;
  }
  if (part == Part::kNew) {
    earlier_keys_ = keys();
    earlier_bytes_ = keys_.size();
  }
  keys_.resize(earlier_bytes_);
  keys_ += encoded;
  key_hashes_.resize(earlier_keys_);
  for (const KeyEffect& effect : record.keys) key_hashes_.push_back(hash64(effect.key));
  if (!mark_.empty() && changes_several_slots(record)) mark_ = {};
  receipts_ += receipts;
  return true;
}

RecordEncoder::Encoded SharedRecord::close() {
  entry_.swap(encoded_head_);
  if (earlier_keys_ == 0) mark_ = {};
  Encoder(entry_).varint(keys() + (mark_.empty() ? 0 : 1));
  entry_.append(keys_).append(mark_).append(receipts_);
  encoded_head_.clear();
  keys_.clear();
  receipts_.clear();
  key_hashes_.clear();
  earlier_keys_ = earlier_bytes_ = 0;
  if (entry_.size() >= kLargeBytes) receipts_.shrink_to_fit();
  return RecordEncoder::from_buffer(entry_);
}

}  // namespace capstan
