#include "server/json/text.h"

#include "server/json/elements.h"
#include "server/json/parser.h"
#include "server/json/printer.h"

namespace capstan::json {

Result<std::string> normalize(std::string_view text, unsigned depth) {
  Size size;
  const Result<Value> value = parse(text, size, depth);
  return value ? print(*value) : value.error();
}

Result<Elements> to_elements(std::string_view text) {
  Size size;
  const Result<Value> value = parse(text, size);
  return value ? elements_of(*value) : value.error();
}

std::string from_elements(const Elements& elements) {
  for (const auto& [id, value] : elements) {
    if (id == kRootId && !value.starts_with('{')) return value;
  }
  Printer printer(SIZE_MAX);
  printer.open("{");
  for (const StoredMember& member : ordered_members(elements)) {
    printer.member(member.name);
    printer.raw(member.text);
  }
  printer.close("}");
  return std::move(printer.text());
}

}  // namespace capstan::json
