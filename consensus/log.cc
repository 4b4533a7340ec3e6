#include "consensus/log.h"

#include <algorithm>
#include <cstring>

#include "base/check.h"

namespace capstan::consensus {
namespace {

constexpr size_t kBlockBytes = 256 * 1024;

}  // namespace

Log::Log(Base base) : base_(std::move(base)), last_(base_.index) {
  configurations_.emplace_back(base_.index, base_.configuration);
}

const Log::Slot& Log::slot(Index index) const {
  CHECK(index > base_.index && index <= last());
  return slots_[index - base_.index - 1];
}

Term Log::term_at(Index index) const { return index == base_.index ? base_.term : slot(index).term; }

bool Log::matches(Index index, Term term) const {
  return index >= base_.index && index <= last() && term_at(index) == term;
}

Entry Log::entry(Index index) const {
  const Slot& at = slot(index);
  const SharedBytes* const shared = at.record_size >= kLargeBytes ? shared_record(index) : nullptr;
  return {at.term, {at.bytes, at.record_size}, {at.bytes + at.record_size, at.configuration_size}, shared};
}

[[gnu::noinline]] const SharedBytes* Log::shared_record(Index index) const {
  const Block& block = *std::ranges::lower_bound(blocks_, index, {}, &Block::last);
  return block.shared.empty() ? nullptr : &block.shared;
}

size_t Log::bytes_at(Index index) const {
  const Slot& at = slot(index);
  return at.record_size + at.configuration_size;
}

const char* Log::copy_to_block(const Entry& entry) {
  const size_t size = entry.record.size() + entry.configuration.size();
  if (blocks_.empty() || !blocks_.back().bytes || blocks_.back().size - blocks_.back().used < size) {
    const size_t block_size = std::max(size, kBlockBytes);
    blocks_.push_back({std::make_unique_for_overwrite<char[]>(block_size), block_size, 0, 0});
    bytes_ += block_size;
  }
  Block& block = blocks_.back();
  char* const at = block.bytes.get() + block.used;
  block.used += size;
  block.last = last() + 1;
  std::copy(entry.record.begin(), entry.record.end(), at);
  std::copy(entry.configuration.begin(), entry.configuration.end(), at + entry.record.size());
  return at;
}

[[gnu::noinline]] const char* Log::add_shared_block(const Entry& entry) {
  const size_t size = entry.record.size();
  SharedBytes record = entry.shared != nullptr ? *entry.shared : SharedBytes(std::string(entry.record));
  blocks_.push_back({nullptr, size, size, last() + 1, std::move(record)});
  bytes_ += size;
  shared_bytes_ += size;
  return blocks_.back().shared.view().data();
}

void Log::append(const Entry& entry) {
  CHECK(entry.term >= last_term(), "terms of a log never fall");
  CHECK(entry.record.size() <= UINT32_MAX && entry.configuration.size() <= UINT32_MAX);
  const bool is_shared = entry.record.size() >= kLargeBytes && entry.configuration.empty();
  const char* const at = is_shared ? add_shared_block(entry) : copy_to_block(entry);
  entry_bytes_ += entry.record.size() + entry.configuration.size();
  slots_.push_back(
      {entry.term, at, static_cast<uint32_t>(entry.record.size()), static_cast<uint32_t>(entry.configuration.size())});
  ++last_;
  if (entry.configuration.empty()) return;
  Result<Configuration> configuration = Configuration::decode(entry.configuration);
  configurations_.emplace_back(last(), std::move(configuration.value()));
}

void Log::truncate_from(Index index) {
  CHECK(index > base_.index);
  if (index > last()) return;
  for (Index dropped = index; dropped <= last(); ++dropped) entry_bytes_ -= bytes_at(dropped);
  slots_.resize(index - base_.index - 1);
  last_ = index - 1;
  while (configurations_.back().first >= index) configurations_.pop_back();
  for (auto block = blocks_.rbegin(); block != blocks_.rend() && block->last >= index; ++block) block->last = index - 1;
}

Index Log::cut_point(uint64_t kept_bytes, Index most) const {
  Index index = base_.index;
  uint64_t bytes = entry_bytes_ + slots_.size() * sizeof(Slot);
  while (index < most && bytes > kept_bytes) bytes -= bytes_at(++index) + sizeof(Slot);
  return index;
}

void Log::cut_to(Index index) {
  CHECK(index >= base_.index && index <= last());
  if (index == base_.index) return;
  const Term term = term_at(index);
  for (Index dropped = first(); dropped <= index; ++dropped) entry_bytes_ -= bytes_at(dropped);
  slots_.erase(slots_.begin(), slots_.begin() + static_cast<ptrdiff_t>(index - base_.index));
  size_t in_force = configurations_.size() - 1;
  while (configurations_[in_force].first > index) --in_force;
  configurations_.erase(configurations_.begin(), configurations_.begin() + static_cast<ptrdiff_t>(in_force));
  configurations_.front().first = std::max(configurations_.front().first, index);
  base_ = {index, term, configurations_.front().second};
  while (!blocks_.empty() && blocks_.front().last <= index) {
    bytes_ -= blocks_.front().size;
    shared_bytes_ -= blocks_.front().shared.size();
    blocks_.pop_front();
  }
}

void Log::shorten(std::span<const Shortened> entries) {
  for (auto next = entries.begin(); next != entries.end();) {
    CHECK(next->index >= first() && next->index <= last());
    const auto block = std::ranges::lower_bound(blocks_, next->index, {}, &Block::last);
    const Index from = block == blocks_.begin() ? first() : std::prev(block)->last + 1;
    std::string packed;
    for (Index index = from; index <= block->last; ++index) {
      const Entry old = entry(index);
      const std::string_view record = next != entries.end() && next->index == index ? (next++)->record : old.record;
      packed.append(record).append(old.configuration);
      entry_bytes_ -= old.record.size() - record.size();
      slots_[index - first()].record_size = static_cast<uint32_t>(record.size());
    }
    bytes_ -= block->size - packed.size();
    shared_bytes_ -= block->shared.size();
    *block = {std::make_unique_for_overwrite<char[]>(packed.size()), packed.size(), packed.size(), block->last};
    char* at = block->bytes.get();
    std::ranges::copy(packed, at);
    for (Index index = from; index <= block->last; at += bytes_at(index++)) slots_[index - first()].bytes = at;
  }
}

const Configuration& Log::configuration_at(Index index) const {
  CHECK(index >= base_.index && index <= last());
  size_t in_force = configurations_.size() - 1;
  while (in_force > 0 && configurations_[in_force].first > index) --in_force;
  return configurations_[in_force].second;
}

Index Log::last_of_term_at_most(Term term, Index from) const {
  const Index index = std::min(from, last());
  if (index <= base_.index) return base_.index;
  // Terms never fall, so this is a search in an ascending sequence.
  const auto begin = slots_.begin();
  const auto end = begin + static_cast<ptrdiff_t>(index - base_.index);
  const auto above = std::upper_bound(begin, end, term, [](Term wanted, const Slot& at) { return wanted < at.term; });
  return base_.index + static_cast<Index>(above - begin);
}

}  // namespace capstan::consensus
