#include "server/json/text.h"

#include "server/json/elements.h"
#include "server/json/parser.h"
#include "server/json/printer.h"
#include "server/json/scanner.h"

namespace capstan::json {

Result<std::string> element_text(std::string_view id, std::string_view text) {
  const bool is_root = id == kJsonRootId;
  if (!is_root && !is_utf8(id)) return invalid("ERR the name of a member must be UTF-8");
  Size size;
  const Result<Value> value = parse(text, size, is_root ? 0 : 1);
  if (!value) return value.error();
  if (is_root && value->is<Object>() && value->child_count() > 0)
    return invalid("ERR resolve the root with {} to keep the members, or replace them with JSON.SET");
  return print(*value);
}

std::string from_elements(const Elements& elements) {
  for (const auto& [id, value] : elements) {
    if (id == kJsonRootId && !value.starts_with('{')) return value;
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
