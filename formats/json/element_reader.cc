#include "formats/json/element_reader.h"

#include "formats/json/elements.h"
#include "formats/json/parser.h"
#include "formats/json/text.h"

namespace capstan::json {

Result<Elements> ElementReader::next() {
  skip_space();
  if (state_ == State::kRoot) return read_root();
  if (!in_.take('}')) return read_member();
  skip_space();
  if (!in_.at_end()) return invalid("ERR invalid JSON: text follows the document");
  state_ = State::kDone;
  return Elements{{std::string(kJsonNextId), encode_position(members_)}};
}

Result<Elements> ElementReader::read_root() {
  const bool is_object = in_.take('{');
  state_ = is_object ? State::kMembers : State::kDone;
  Result<std::string> text = element_text(kJsonRootId, is_object ? kObjectRoot : in_.rest);
  if (!text) return text.error();
  Elements elements;
  elements.emplace_back(kJsonRootId, std::move(*text));
  return elements;
}

Result<Elements> ElementReader::read_member() {
  const bool is_separated = members_ == 0 || in_.take(',');
  Size size;
  const Result<Value> quoted = parse(take_value(), size);
  const std::string* const name = quoted ? quoted->as<std::string>() : nullptr;
  if (!is_separated || name == nullptr || !in_.take(':')) return invalid("ERR invalid JSON: a member is malformed");
  Result<std::string> text = element_text(*name, take_value());
  if (!text) return text.error();
  Elements elements;
  elements.emplace_back(*name, std::move(*text));
  elements.emplace_back(order_id(*name), encode_position(members_++));
  return elements;
}

// Only finds the end of a name or value. The parser checks the text.
std::string_view ElementReader::take_value() {
  return in_.take_while([depth = int64_t{0}, in_string = false, escaped = false](char c) mutable {
    if (in_string) {
      in_string = escaped || c != '"';
      escaped = !escaped && c == '\\';
      return true;
    }
    in_string = c == '"';
    if (c == '{' || c == '[') ++depth;
    if (c == '}' || c == ']') --depth;
    return depth > 0 || (depth == 0 && c != ',' && c != ':');
  });
}

void ElementReader::skip_space() {
  in_.take_while([](char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; });
}

}  // namespace capstan::json
