// Converts between values and the elements that store a document.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "quorum/model/json_elements.h"
#include "server/json/text.h"
#include "server/json/value.h"

namespace capstan::json {

inline constexpr std::string_view kObjectRoot = "{}";

std::string order_id(std::string_view name);
// Encoded positions sort bytewise.
std::string encode_position(uint64_t position);
uint64_t decode_position(std::string_view bytes);

Result<Elements> elements_of(const Value& root);

struct StoredMember {
  std::string_view name;
  std::string_view text;
  uint64_t position = UINT64_MAX;
};
// Returns views of the members, ordered by position and then by name. Those without a position come last.
std::vector<StoredMember> ordered_members(const Elements& elements);

}  // namespace capstan::json
