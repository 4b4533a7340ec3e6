#include "server/table/complete_row.h"

namespace capstan {
namespace {

void apply_defaults(CommandSpec& row, const CommandDefaults& defaults) {
  if (row.group.empty()) row.group = defaults.group;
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
  return row;
}

}  // namespace capstan
