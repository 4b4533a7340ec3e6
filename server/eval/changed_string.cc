#include "server/eval/changed_string.h"

#include <algorithm>
#include <utility>

namespace capstan {

ChangedString::ChangedString(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow& row)
    : stored_(std::in_place, keyspace.chunks(), row) {
  copy_outline();
}

ChangedString::ChangedString(ChangedString* below) : below_(below) { copy_outline(); }

void ChangedString::copy_outline() {
  outline_ = source()->outline();
  base_size_ = source()->base_size();
  size_ = source()->size();
}

bool ChangedString::reads_faster_than(const KeyState& state) {
  const ElementState* const text = state.find(ElementKind::kString);
  return text != nullptr && !is_simple(text->versions) && can_hold(state);
}

bool ChangedString::apply(const KeyEffect& effect, const RecordHead& head) {
  record_ = head.dot.number;
  return join(effect, head, Replay::kNo);
}

bool ChangedString::change(const ElementEffect& effect, const RecordHead& head, bool again) {
  if (effect.has_over || effect.action == ElementEffect::Action::kAdd) return false;
  if (again && effect.amends()) {
    write_amendment(effect, head.dot);
    return true;
  }
  KeyEffect single;
  single.elements.push_back(effect);
  // A new TTL also replaces the one that this record has put.
  Clock context = head.context;
  context.set(head.dot.log, head.dot.number);
  return apply(single, {head.dot, head.hlc, context});
}

void ChangedString::applied(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow* row, uint64_t number) {
  if (!stored_) return;
  stored_.reset();
  if (lmdb_store::StoredString::can_open(row)) stored_.emplace(keyspace.chunks(), *row);
  for (; !touched_.empty() && touched_.front().first <= number; touched_.pop_front()) {
    const auto block = blocks_.find(touched_.front().second);
    if (block->second.record == touched_.front().first) blocks_.erase(block);
  }
}

void ChangedString::lift() {
  if (source() != nullptr) former_outline_ = source()->outline();
  stored_.reset();
  below_ = nullptr;
}

bool ChangedString::lay_over(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow* row) {
  if (!former_outline_) return true;
  if (lmdb_store::StoredString::can_open(row)) stored_.emplace(keyspace.chunks(), *row);
  return has_former_source();
}

bool ChangedString::lay_over(ChangedString* below) {
  if (!former_outline_) return true;
  below_ = below;
  return has_former_source();
}

bool ChangedString::has_former_source() {
  const std::optional<KeyState> former = std::exchange(former_outline_, std::nullopt);
  return source() != nullptr && former == source()->outline();
}

bool ChangedString::resident(uint64_t offset, uint64_t count, std::vector<lmdb_store::WantedRow>& missing) {
  if (stored_) return stored_->resident(offset, count, missing);
  return below_ == nullptr || below_->resident(offset, count, missing);
}

void ChangedString::read_base(uint64_t offset, std::span<char> out) {
  if (source() != nullptr) source()->read_base(offset, out);
  const uint64_t end = offset + out.size();
  for (auto at = blocks_.lower_bound(offset / kBlockBytes); at != blocks_.end(); ++at) {
    const uint64_t begin = std::max(offset, at->first * kBlockBytes);
    if (begin >= end) break;
    if (!at->second.base.empty()) at->second.base.copy(&out[begin - offset], end - begin, begin % kBlockBytes);
  }
}

std::string_view ChangedString::read_patches(uint32_t block) {
  const auto found = blocks_.find(block);
  if (found != blocks_.end() && !found->second.patches.empty()) return found->second.patches;
  return source() != nullptr ? source()->read_patches(block) : std::string_view();
}

void ChangedString::write_base(uint64_t offset, std::string_view bytes) {
  while (!bytes.empty()) {
    const uint64_t skipped = offset % kBlockBytes;
    std::string& base = touch(offset / kBlockBytes).base;
    if (base.empty()) {
      base.resize(kBlockBytes);
      if (source() != nullptr) source()->read_base(offset - skipped, base);
    }
    const size_t copied = bytes.copy(&base[skipped], kBlockBytes - skipped);
    bytes.remove_prefix(copied);
    offset += copied;
  }
}

ChangedString::Block& ChangedString::touch(uint64_t index) {
  Block& block = blocks_[index];
  if (stored_ && block.record != record_) touched_.emplace_back(record_, index);
  block.record = record_;
  return block;
}

}  // namespace capstan
