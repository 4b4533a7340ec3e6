// The rows of a report that nodes exchange and clients get as maps. Fields have names, so releases may add some.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "resp/writer.h"

namespace capstan::health {

using Texts = std::vector<std::string>;

class Row {
 public:
  // Each replaces the field, or appends it.
  template <std::integral T>
  Row& set(std::string_view name, T number) {
    return put(name, static_cast<int64_t>(number));
  }
  template <std::integral T>
  Row& set(std::string_view name, std::optional<T> number) {
    return number ? set(name, *number) : put(name, {});
  }
  Row& set(std::string_view name, std::string_view text) { return put(name, std::string(text)); }
  Row& set(std::string_view name, Texts texts) { return put(name, std::move(texts)); }
  void erase(std::string_view name);

  bool has_number(std::string_view name) const { return find<int64_t>(name) != nullptr; }
  // A missing field, or one of another type, is 0 or empty.
  int64_t number(std::string_view name) const { return get<int64_t>(name); }
  std::string text(std::string_view name) const { return get<std::string>(name); }
  Texts texts(std::string_view name) const { return get<Texts>(name); }

  void write(resp::Writer& writer) const;
  void encode(Encoder& out) const;
  static Row decode(Decoder& in);

 private:
  using Value = std::variant<std::monostate, int64_t, std::string, Texts>;

  Row& put(std::string_view name, Value value);
  template <typename T>
  T get(std::string_view name) const {
    const T* const value = find<T>(name);
    return value != nullptr ? *value : T();
  }
  template <typename T>
  const T* find(std::string_view name) const {
    for (const auto& [field, value] : fields_) {
      if (field == name) return std::get_if<T>(&value);
    }
    return nullptr;
  }

  std::vector<std::pair<std::string, Value>> fields_;
};

using Rows = std::vector<Row>;

std::string encode_rows(const Rows& rows);
// Returns nullopt if the bytes are malformed.
std::optional<Rows> decode_rows(std::string_view bytes);

}  // namespace capstan::health
