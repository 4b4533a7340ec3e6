#include "server/eval/memory_meter.h"

#include <algorithm>
#include <utility>

#include "server/process/memory_use.h"

namespace capstan {
namespace {

RequestSize size_of_record(const Record& record) {
  RequestSize size{.commands = 0, .keys = record.keys.size()};
  for (const KeyEffect& key : record.keys) {
    size.bytes += key.key.size() + key.packed.bytes.size() + key.packed.count * MemoryMeter::kBytesPerPackedElement;
    size.arguments += key.elements.size();
    if (!key.elements.empty() && key.elements[0].kind != ElementKind::kString)
      size.add_elements_of_key(key.elements.size());
    for (const ElementEffect& element : key.elements) size.bytes += element.id.size() + element.value.size();
  }
  return size;
}

}  // namespace

MemoryMeter::Large& MemoryMeter::large() {
  if (!large_) large_ = std::make_unique<Large>();
  return *large_;
}

void MemoryMeter::check(const MemoryDemand& demand) {
  if (resp::growth_watcher == nullptr) return;
  const auto charged_bytes = static_cast<uint64_t>(kBytesPerCheck - std::exchange(credit_, kBytesPerCheck));
  static_cast<MemoryWatcher*>(resp::growth_watcher)->check(demand, charged_bytes);
}

void MemoryMeter::check_bytes(uint64_t bytes) { check({.bytes = bytes}); }

void MemoryMeter::check_write(uint64_t bytes, uint64_t elements) {
  RequestSize write{.bytes = bytes, .arguments = elements, .commands = 0, .keys = 1};
  if (elements > 1) write.add_elements_of_key(elements);
  check({.write = write});
}

void MemoryMeter::expect_write(uint64_t bytes, uint64_t elements) {
  if (bytes + elements * kBytesPerElement > kBytesPerCheck) check_write(bytes, elements);
}

void MemoryMeter::charge_padding(uint64_t bytes) {
  large().padding_bytes += bytes;
  charge_allocated(bytes);
}

void MemoryMeter::set_allocated(uint64_t bytes) {
  large().thread_baseline = thread_allocated_bytes() - static_cast<int64_t>(bytes);
}

void MemoryMeter::stop(std::string error, bool is_postponed) {
  large().error = std::move(error);
  large_->is_postponed = is_postponed;
}

// A count takes time for every element, so it is repeated only when the writes since the last one pay for that.
RequestSize MemoryMeter::record_size(const Record& record, bool exact) {
  Large& state = large();
  const uint64_t uncounted = written_bytes_ - state.written_at_count;
  const uint64_t counted = state.counted.bytes + state.counted.arguments * kBytesPerElement;
  if (uncounted > (exact ? 0 : counted / 8)) {
    state.counted = size_of_record(record);
    state.written_at_count = written_bytes_;
    return state.counted;
  }
  RequestSize size = state.counted;
  size.bytes += uncounted;
  return size;
}

uint64_t MemoryMeter::allocated_bytes(uint64_t known_bytes) {
  if (!large().thread_baseline) set_allocated(known_bytes);
  const int64_t measured = thread_allocated_bytes() - *large_->thread_baseline;
  return static_cast<uint64_t>(std::max(measured, static_cast<int64_t>(known_bytes)));
}

uint64_t MemoryMeter::loaded_bytes(uint64_t cache_bytes) {
  const auto bytes = static_cast<int64_t>(cache_bytes);
  large().cache_baseline = std::min(large().cache_baseline.value_or(bytes), bytes);
  return static_cast<uint64_t>(bytes - *large_->cache_baseline);
}

}  // namespace capstan
