// Writes a message for another node from a list of fields. Each field becomes one word: text as it is, an integer or a
// bool in decimal, and any other value as its encode() writes it.
#pragma once

#include <concepts>
#include <string_view>

#include "cluster/net/words.h"

namespace capstan {

void write_fields(MessageWriter& message, const auto&... fields) {
  const auto write = [&message]<typename Field>(const Field& field) {
    if constexpr (std::integral<Field>) {
      message.number(field);
    } else if constexpr (std::convertible_to<const Field&, std::string_view>) {
      message.word(field);
    } else {
      message.value(field);
    }
  };
  (write(fields), ...);
}

// Returns false if `out` is nullptr, as it is for a node that is not connected.
bool send_fields(resp::OutputBuffer* out, const auto&... fields) {
  if (out == nullptr) return false;
  MessageWriter message(*out);
  write_fields(message, fields...);
  return true;
}

}  // namespace capstan
