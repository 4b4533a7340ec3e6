#include "simulation/operations/operations_table.h"

#include <fstream>

#include "base/check.h"
#include "server/config/value_text.h"

namespace capstan {

std::vector<CommandWords> OperationsTable::Entry::all(std::string_view keyword) const {
  std::vector<CommandWords> found;
  for (const CommandWords& line : lines) {
    if (line[0] == keyword) found.emplace_back(line.begin() + 1, line.end());
  }
  return found;
}

OperationsTable OperationsTable::read(const std::string& path) {
  OperationsTable table;
  std::ifstream file(path);
  CHECK(file.good(), path);
  Entry* entry = nullptr;
  for (std::string line; std::getline(file, line);) {
    if (line.empty() || line[0] == '#') continue;
    const CommandWords words = split_words(line).value();
    if (line[0] == ' ') {
      entry->lines.push_back(words);
    } else if (words[0] == "option") {
      table.options.emplace_back(words.begin() + 1, words.end());
    } else if (words[0] == "harmless") {
      table.harmless.insert(words.begin() + 1, words.end());
    } else {
      CHECK(words[0] == "shape" || words[0] == "action", line);
      entry = &(words[0] == "shape" ? table.shapes : table.actions).emplace_back(Entry{words.at(1), {}});
    }
  }
  return table;
}

}  // namespace capstan
