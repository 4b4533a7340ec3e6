#include "server/json/value.h"

#include <algorithm>
#include <bit>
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

std::string_view Value::type_name() const {
  static constexpr std::string_view kNames[] = {"null",   "boolean", "integer", "integer",
                                                "number", "string",  "array",   "object"};
  CHECK(!is<Unparsed>());
  return kNames[content_.index()];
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

bool spend_on_index(const Object& object, Budget& budget) {
  for (const Member& member : object) {
    if (!budget.spend((1 + member.name.size() / 32) * std::bit_width(object.size()))) return false;
  }
  return true;
}

Size size_of(const Value& value) {
  Size size{1, value.is<std::string>() ? value.as<std::string>()->size() : 0};
  for (size_t i = 0; i < value.child_count(); ++i) size.add(size_of(value.child(i)));
  if (const Object* const object = value.as<Object>()) {
    for (const Member& member : *object) size.bytes += member.name.size();
  }
  return size;
}

unsigned depth_of(const Value& value) {
  unsigned depth = value.is<Array>() || value.is<Object>() ? 1 : 0;
  for (size_t i = 0; i < value.child_count(); ++i) depth = std::max(depth, 1 + depth_of(value.child(i)));
  return depth;
}

namespace {

bool equal_members(const Object& a, const Object& b, Numbers numbers, Budget& budget) {
  if (!spend_on_index(b, budget)) return false;
  const MemberIndex index(b);
  for (const Member& member : a) {
    const std::optional<size_t> other = index.find(member.name);
    if (!other || !equal(member.value, b[*other].value, numbers, budget)) return false;
  }
  return true;
}

}  // namespace

bool equal(const Value& a, const Value& b, Numbers numbers, Budget& budget) {
  if (!budget.spend(1)) return false;
  if (a.number()) return a.number() == b.number() && (numbers == Numbers::kByValue || a.is<double>() == b.is<double>());
  if (a.type_name() != b.type_name() || a.child_count() != b.child_count()) return false;
  if (a.is<bool>() && b.is<bool>()) return *a.as<bool>() == *b.as<bool>();
  if (a.is<std::string>()) return std::is_eq(compare(a, b, budget));
  if (a.is<Object>() && b.is<Object>()) return equal_members(*a.as<Object>(), *b.as<Object>(), numbers, budget);
  for (size_t i = 0; i < a.child_count(); ++i) {
    if (!equal(a.child(i), b.child(i), numbers, budget)) return false;
  }
  return true;
}

std::partial_ordering compare(const Value& a, const Value& b, Budget& budget) {
  if (const auto x = a.number(), y = b.number(); x && y) return *x <=> *y;
  if (const std::string* x = a.as<std::string>(), *y = b.as<std::string>(); x != nullptr && y != nullptr) {
    budget.spend_bytes(std::min(x->size(), y->size()));
    return *x <=> *y;
  }
  return equal(a, b, Numbers::kByValue, budget) ? std::partial_ordering::equivalent : std::partial_ordering::unordered;
}

}  // namespace capstan::json
