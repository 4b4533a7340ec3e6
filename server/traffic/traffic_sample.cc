#include "server/traffic/traffic_sample.h"

#include <utility>

namespace capstan {
namespace {

SlotSpan span_in(uint64_t entry) { return {static_cast<Slot>(entry >> 16), static_cast<Slot>(entry)}; }
uint32_t rank_in(uint64_t entry) { return static_cast<uint32_t>(entry >> 32); }

Slot decode_sampled_slot(Decoder& in) {
  const Slot slot = in.u16();
  if (slot >= kSlots) in.fail();
  return slot % kSlots;
}

}  // namespace

void SpanSample::add(SlotSpan span, uint32_t rank) {
  if (heap_.size() == kSize) {
    if (rank >= rank_in(heap_.front())) return;
    std::ranges::pop_heap(heap_);
    heap_.pop_back();
  }
  heap_.push_back(uint64_t{rank} << 32 | uint64_t{span.lowest} << 16 | span.highest);
  std::ranges::push_heap(heap_);
}

void SpanSample::merge(const SpanSample& other) {
  for (const uint64_t entry : other.heap_) add(span_in(entry), rank_in(entry));
}

std::vector<SlotSpan> SpanSample::spans() const {
  std::vector<SlotSpan> spans(heap_.size());
  std::ranges::transform(heap_, spans.begin(), span_in);
  return spans;
}

void SpanSample::encode(Encoder& out) const {
  out.varint(heap_.size());
  for (const uint64_t entry : heap_) {
    out.u16(span_in(entry).lowest);
    out.u16(span_in(entry).highest);
    out.u32(rank_in(entry));
  }
}

SpanSample SpanSample::decode(Decoder& in) {
  SpanSample sample;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const SlotSpan span{decode_sampled_slot(in), decode_sampled_slot(in)};
    sample.add(span, in.u32());
  }
  return sample;
}

RequestGroup& TrafficSample::group(GroupName name) {
  if (const auto found = groups.find(name); found != groups.end()) return found->second;
  if (groups.size() >= kMaxDetailedGroups) name.detail = name.family = "";
  return groups[std::move(name)];
}

void TrafficSample::scale_to_minute(int64_t elapsed_ms) {
  const auto scale = [ms = static_cast<uint64_t>(std::max<int64_t>(elapsed_ms, 1))](uint64_t& count) {
    count = (count * 60'000 + ms - 1) / ms;
  };
  scale(requests);
  std::ranges::for_each(key_uses, scale);
  for (auto& [name, each] : groups) scale(each.requests);
}

void TrafficSample::trim_examples(size_t count) {
  std::vector<std::pair<uint64_t, Slot>> ranks;
  ranks.reserve(examples.size());
  for (const auto& [slot, key] : examples) ranks.emplace_back(key_uses[slot], slot);
  std::ranges::sort(ranks, std::greater());
  for (size_t i = count; i < ranks.size(); ++i) examples.erase(ranks[i].second);
}

void TrafficSample::merge(const TrafficSample& other) {
  observed += other.observed;
  requests += other.requests;
  for (const auto& [slot, key] : other.examples) {
    if (other.key_uses[slot] > key_uses[slot] || !examples.contains(slot)) examples[slot] = key;
  }
  for (Slot slot = 0; slot < kSlots; ++slot) key_uses[slot] += other.key_uses[slot];
  // The busiest groups come first, so that they keep their details.
  std::vector<const std::pair<const GroupName, RequestGroup>*> others;
  others.reserve(other.groups.size());
  for (const auto& entry : other.groups) others.push_back(&entry);
  std::ranges::sort(others, std::greater(), [](const auto* entry) { return entry->second.requests; });
  for (const auto* const entry : others) {
    RequestGroup& sum = group(entry->first);
    sum.requests += entry->second.requests;
    sum.spans.merge(entry->second.spans);
    sum.keys.merge(entry->second.keys);
    sum.undeclared_keys.merge(entry->second.undeclared_keys);
  }
}

void TrafficSample::encode(Encoder& out) const {
  out.varint(observed);
  out.varint(requests);
  for (const uint64_t uses : key_uses) out.varint(uses);
  out.varint(examples.size());
  for (const auto& [slot, key] : examples) {
    out.u16(slot);
    out.bytes(key);
  }
  out.varint(groups.size());
  for (const auto& [name, each] : groups) {
    out.u8(static_cast<uint8_t>(name.kind));
    out.bytes(name.command);
    out.bytes(name.detail);
    out.bytes(name.family);
    out.varint(each.requests);
    each.spans.encode(out);
    each.keys.encode(out);
    each.undeclared_keys.encode(out);
  }
}

TrafficSample TrafficSample::decode(Decoder& in) {
  TrafficSample sample;
  sample.observed = in.varint();
  sample.requests = in.varint();
  for (uint64_t& uses : sample.key_uses) uses = in.varint();
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const Slot slot = decode_sampled_slot(in);
    sample.examples[slot] = in.bytes();
  }
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    GroupName name{RequestKind{in.u8()}, std::string(in.bytes()), std::string(in.bytes()), std::string(in.bytes())};
    sample.groups[std::move(name)] = {in.varint(), SpanSample::decode(in), KeyPatterns::decode(in),
                                      KeyPatterns::decode(in)};
  }
  return sample;
}

}  // namespace capstan
