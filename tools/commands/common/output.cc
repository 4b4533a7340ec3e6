#include "tools/commands/common/output.h"

#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <utility>

#include "base/clock.h"
#include "tools/backup/json_string.h"
#include "tools/import/rdb_survey.h"

namespace capstan::tools {
namespace {

void encode_binary_strings(Json& value) {
  if (value.is_structured()) std::for_each(value.begin(), value.end(), encode_binary_strings);
  if (value.is_string()) value = backup::json_of_bytes(value.get_ref<const std::string&>());
}

}  // namespace

std::string cell_text(const Json& value) {
  if (value.empty()) return "-";
  if (value.is_string()) return printable(value.get_ref<const std::string&>());
  if (!value.is_array()) return value.dump();
  std::string text;
  for (const Json& element : value) text += "," + cell_text(element);
  return text.substr(1);
}

std::string size_text(uint64_t bytes) {
  constexpr const char* kUnits[] = {"kB", "MB", "GB", "TB", "PB", "EB"};
  if (bytes < 1000) return std::to_string(bytes) + " B";
  size_t unit = 0;
  for (; bytes >= 1'000'000; bytes /= 1000) ++unit;
  return std::to_string(bytes / 1000) + '.' + std::to_string(bytes % 1000 / 100) + ' ' + kUnits[unit];
}

Json with_readable_bytes(Json rows) {
  for (Json& row : rows) {
    if (row.value("bytes", Json()).is_number()) row["bytes"] = size_text(row["bytes"]);
  }
  return rows;
}

std::string table(const Json& rows, const std::vector<std::string>& columns) {
  if (rows.empty()) return "";
  std::vector<std::string> lines(rows.size() + 1);
  size_t next_column = 0;
  for (const std::string& column : columns) {
    const size_t start = next_column;
    for (size_t i = 0; i < lines.size(); ++i) {
      lines[i].append(start - display_width(lines[i]), ' ');
      lines[i] += i == 0 ? column : cell_text(rows[i - 1].value(column, Json()));
      next_column = std::max(next_column, display_width(lines[i]) + 2);
    }
  }
  std::string text;
  for (const std::string& line : lines) text += line + "\n";
  return text + "\n";
}

Json findings_rows(const Findings& findings, const char* column) {
  Json rows = Json::array();
  for (const auto& [what, found] : findings.kinds)
    rows.push_back({{column, what}, {"count", found.count}, {"first-keys", found.first_keys}});
  return rows;
}

std::string json_text(Json value) {
  encode_binary_strings(value);
  return value.dump(2, ' ', true);
}

ProgressBar::~ProgressBar() {
  if (!shown_.empty()) std::cerr << '\n';
}

void ProgressBar::show(double fraction, const std::string& detail) {
  constexpr size_t kWidth = 20;
  if (!visible_) return;
  const auto percent = static_cast<size_t>(std::clamp(fraction, 0.0, 1.0) * 100);
  const std::string text = std::to_string(percent) + "% " + detail;
  if (isatty(STDERR_FILENO) == 0) {
    // The suffix makes the end of a phase due at once.
    if (pacer_.is_due(percent == 100 ? text + " (end)" : text, monotonic_ms())) std::cerr << text + "\n";
    return;
  }
  if (std::exchange(shown_, text) == text) return;
  std::string bar(percent * kWidth / 100, '#');
  bar.resize(kWidth, '.');
  std::cerr << "\r[" + bar + "] " + text + "\x1b[K";
}

}  // namespace capstan::tools
