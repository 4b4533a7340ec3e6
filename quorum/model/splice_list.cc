#include "quorum/model/splice_list.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace capstan {
namespace {

bool read_splices(std::string_view list, SpliceVisitor visit) {
  for (Decoder in(list); !in.done();) {
    const uint64_t offset = in.varint();
    const std::string_view bytes = in.bytes();
    if (!in.ok() || offset > kMaxValueBytes || bytes.size() > kMaxValueBytes - offset) return false;
    visit(offset, bytes);
  }
  return true;
}

std::string merge_splices(std::string_view list) {
  std::vector<std::pair<uint64_t, uint64_t>> ranges;
  read_splices(list, [&](uint64_t at, std::string_view bytes) { ranges.emplace_back(at, at + bytes.size()); });
  std::sort(ranges.begin(), ranges.end());
  std::string merged;
  std::vector<std::pair<uint64_t, size_t>> runs;  // where each begins in the string and in `merged`
  for (size_t i = 0; i < ranges.size();) {
    auto [begin, end] = ranges[i];
    for (; i < ranges.size() && ranges[i].first <= end; ++i) end = std::max(end, ranges[i].second);
    Encoder out(merged);
    out.varint(begin);
    out.varint(end - begin);
    runs.emplace_back(begin, merged.size());
    merged.append(end - begin, '\0');
  }
  read_splices(list, [&](uint64_t at, std::string_view bytes) {
    const auto run = std::partition_point(runs.begin(), runs.end(), [at](const auto& r) { return r.first <= at; }) - 1;
    bytes.copy(merged.data() + run->second + (at - run->first), bytes.size());
  });
  return merged;
}

}  // namespace

bool is_splice_list(std::string_view bytes) {
  return read_splices(bytes, [](uint64_t, std::string_view) {});
}

void append_splice(std::string& list, uint64_t offset, std::string_view bytes) {
  const size_t added = bytes.size() + 2 * kMaxVarintBytes;
  if (list.size() + added > list.capacity()) {
    list = merge_splices(list);
    list.reserve(2 * (list.size() + added));
  }
  Encoder out(list);
  out.varint(offset);
  out.bytes(bytes);
}

void for_each_splice(const ElementEffect& effect, SpliceVisitor visit) {
  if (effect.action == ElementEffect::Action::kSplice) return visit(effect.offset, effect.value);
  read_splices(effect.value, visit);
}

}  // namespace capstan
