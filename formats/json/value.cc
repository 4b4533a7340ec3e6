#include "formats/json/value.h"

#include <algorithm>
#include <numeric>

namespace capstan::json {

Value::Value(const Value& other) = default;
Value::Value(Value&& other) noexcept = default;
Value& Value::operator=(Value&& other) noexcept = default;
Value::~Value() = default;

std::optional<long double> Value::number() const {
  if (is<int64_t>()) return *as<int64_t>();
  if (is<uint64_t>()) return *as<uint64_t>();
  if (is<double>()) return *as<double>();
  return std::nullopt;
}

size_t Value::child_count() const {
  if (is<Array>()) return as<Array>()->size();
  return is<Object>() ? as<Object>()->size() : 0;
}

const Value& Value::child(size_t index) const {
  return is<Array>() ? std::get<Array>(content_)[index] : std::get<Object>(content_)[index].value;
}

MemberIndex::MemberIndex(const Object& object) : object_(object) {
  constexpr size_t kMaxScanned = 16;
  if (object.size() <= kMaxScanned) return;
  by_name_.resize(object.size());
  std::iota(by_name_.begin(), by_name_.end(), 0);
  std::sort(by_name_.begin(), by_name_.end(), [&](uint32_t a, uint32_t b) {
    const int order = object[a].name.compare(object[b].name);
    return order != 0 ? order < 0 : a < b;
  });
}

std::optional<size_t> MemberIndex::find(std::string_view name) const {
  for (size_t i = 0; by_name_.empty() && i < object_.size(); ++i) {
    if (object_[i].name == name) return i;
  }
  const auto found =
      std::partition_point(by_name_.begin(), by_name_.end(), [&](uint32_t i) { return object_[i].name < name; });
  if (found == by_name_.end() || object_[*found].name != name) return std::nullopt;
  return *found;
}

size_t count_values(const Value& value) {
  size_t count = 1;
  for (size_t i = 0; i < value.child_count(); ++i) count += count_values(value.child(i));
  return count;
}

unsigned depth_of(const Value& value) {
  unsigned depth = value.is<Array>() || value.is<Object>() ? 1 : 0;
  for (size_t i = 0; i < value.child_count(); ++i) depth = std::max(depth, 1 + depth_of(value.child(i)));
  return depth;
}

}  // namespace capstan::json
