// Tables, progress bars and JSON for the terminal.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/progress_pacer.h"
#include "tools/connection/printable.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

class Findings;

// Null is "-", and the elements of an array are separated by commas.
std::string cell_text(const Json& value);
// Such as "1.5 MB".
std::string size_text(uint64_t bytes);
// Replaces the number in each row's field `bytes` with its size_text().
Json with_readable_bytes(Json rows);
// Formats these fields of an array of objects under a heading, followed by an empty line. Empty without rows.
std::string table(const Json& rows, const std::vector<std::string>& columns);
// A row for each kind, with the fields `column`, "count" and "first-keys".
Json findings_rows(const Findings& findings, const char* column);
// A string that is not valid UTF-8 becomes {"hex": "…"}.
std::string json_text(Json value);

// On standard error: a bar that is redrawn on a terminal, and elsewhere a few lines (see ProgressPacer).
class ProgressBar {
 public:
  explicit ProgressBar(bool visible) : visible_(visible) {}
  ~ProgressBar();
  ProgressBar(const ProgressBar&) = delete;

  void show(double fraction, const std::string& detail);

 private:
  const bool visible_;
  std::string shown_;  // on a terminal
  ProgressPacer pacer_;
};

}  // namespace capstan::tools
