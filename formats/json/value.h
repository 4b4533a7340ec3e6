// A JSON value in memory. Objects keep the order of their members, and integers stay apart from floats.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "formats/json/limits.h"

namespace capstan::json {

class Value;
struct Member;
using Array = std::vector<Value>;
using Object = std::vector<Member>;  // the names differ

class Value {
 public:
  Value() = default;  // null
  template <typename T>
  static Value of(T content) {
    return Value(std::in_place_type<T>, content);
  }
  // These are large, and inlining them slows the build.
  [[gnu::noinline]] Value(const Value& other);
  [[gnu::noinline]] Value(Value&& other) noexcept;
  [[gnu::noinline]] Value& operator=(Value&& other) noexcept;
  Value& operator=(const Value& other) { return *this = Value(other); }
  [[gnu::noinline]] ~Value();

  // Returns nullptr if the value has another type.
  template <typename T>
  T* as() {
    return std::get_if<T>(&content_);
  }
  template <typename T>
  const T* as() const {
    return std::get_if<T>(&content_);
  }
  template <typename T>
  bool is() const {
    return std::holds_alternative<T>(content_);
  }
  bool is_null() const { return is<std::monostate>(); }
  // Exact for all three types of numbers.
  std::optional<long double> number() const;

  // The elements of an array, or the values of an object. Other types have none.
  size_t child_count() const;
  const Value& child(size_t index) const;
  Value& child(size_t index) { return const_cast<Value&>(std::as_const(*this).child(index)); }

 private:
  template <typename T>
  Value(std::in_place_type_t<T> type, T& content) : content_(type, std::move(content)) {}

  // uint64_t holds only integers above the range of int64_t.
  std::variant<std::monostate, bool, int64_t, uint64_t, double, std::string, Array, Object> content_;
};

struct Member {
  std::string name;
  Value value;
};

// Finds many members of one object without quadratic work. The object must not change its names or size meanwhile.
class MemberIndex {
 public:
  explicit MemberIndex(const Object& object);
  // Returns the first member with that name.
  std::optional<size_t> find(std::string_view name) const;

 private:
  const Object& object_;
  std::vector<uint32_t> by_name_;  // empty for a small object
};

size_t count_values(const Value& value);
// A scalar has depth 0.
unsigned depth_of(const Value& value);

}  // namespace capstan::json
