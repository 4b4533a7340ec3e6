// Reads redis-tests/operations.table, which explains its own syntax.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "server/testing/command_model_testing.h"

namespace capstan {

struct OperationsTable {
  // A request shape or an action.
  struct Entry {
    std::string name;
    std::vector<CommandWords> lines;  // each begins with its keyword

    bool has(std::string_view keyword) const { return !all(keyword).empty(); }
    // The lines with this keyword, without it.
    std::vector<CommandWords> all(std::string_view keyword) const;
  };

  static OperationsTable read(const std::string& path);

  std::vector<Entry> shapes;
  std::vector<CommandWords> options;
  std::vector<Entry> actions;
  std::set<std::string> harmless;
};

}  // namespace capstan
