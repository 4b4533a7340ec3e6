#include "server/table/conflict_error.h"

#include <absl/strings/escaping.h>

#include "formats/json/scanner.h"
#include "server/eval/version_editor.h"
#include "server/table/call.h"
#include "server/table/request_guard.h"

namespace capstan {
namespace {

constexpr size_t kLongestNamedElement = 128;

// A user who may only write the key must not learn the names of its elements.
bool needs_read_permission(const CommandSpec& spec) { return spec.key_use.contains("ACCESS"); }

std::string conflict_message(const CommandSpec& spec, const std::optional<std::string>& element) {
  if (!element) return "CONFLICT concurrent values: list them with SIBLINGS key, then write one with RESOLVE";
  std::string name = "field";
  if (needs_read_permission(spec) && element->size() <= kLongestNamedElement)
    name = '"' + (json::is_utf8(*element) ? absl::Utf8SafeCHexEscape(*element) : absl::CHexEscape(*element)) + '"';
  return "CONFLICT concurrent values: list them with SIBLINGS key FIELD " + name +
         ", then write one with RESOLVE. SIBLINGS key FIELDS lists the fields or members in conflict";
}

}  // namespace

Outcome reply_conflict(const CommandSpec& spec, Call& call, size_t reply_start) {
  RequestGuard::stop_watching();
  const std::string message = conflict_message(spec, call.eval().conflicts().refused_element());
  call.eval().version_editor().finish_command();
  call.reply().out().truncate(reply_start);
  return reply_error(call, message);
}

}  // namespace capstan
