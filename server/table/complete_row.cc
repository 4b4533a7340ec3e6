#include "server/table/complete_row.h"

#include <algorithm>

namespace capstan {
namespace {

// `since` is a version such as "7.2.0" or "10.0.0", or the word "capstan".
bool is_newer_than_redis_7_0(const CommandSpec& row) {
  const size_t major_digits = row.since.find('.');
  return major_digits != std::string_view::npos && (major_digits > 1 || row.since >= "7.2");
}

void apply_defaults(CommandSpec& row, const CommandDefaults& defaults) {
  if (row.group.empty()) row.group = defaults.group;
  row.protocol = std::max(row.protocol, defaults.protocol);
  if (!row.subcommands.empty()) return;
  if (row.categories.empty()) row.categories = defaults.categories;
  if (row.complexity.empty()) row.complexity = defaults.complexity;
  if (row.name == "help") return;
  if (row.keys == KeyPositions{}) row.keys = defaults.keys;
  if (row.scope == Scope::kConnection) row.scope = defaults.scope;
  if (row.elements == ElementKind::kString) row.elements = defaults.elements;
}

}  // namespace

CommandSpec complete_row(CommandSpec row, const CommandDefaults& defaults) {
  apply_defaults(row, defaults);
  if (row.arity > 0) row.flags |= kTrailingLevel;
  if (row.group == "server") row.traits |= kServerState;
  if (is_newer_than_redis_7_0(row)) row.protocol = std::max(row.protocol, first_version(Capability::kNewCommands));
  return row;
}

}  // namespace capstan
