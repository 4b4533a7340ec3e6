// Builds a page of docs/reference.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

namespace capstan::manual {

// Text names other pages by their path in the source tree, as messages and comments do. Such a path may be the target
// of a Markdown link, or stand alone, and then becomes a link.
class Markdown {
 public:
  using Cells = std::initializer_list<std::string_view>;

  Markdown() = default;
  // Begins with the title, and a comment that tells contributors to edit `source` instead of the page.
  Markdown(std::string_view title, std::string_view source);

  void heading(size_t level, std::string_view title);
  void paragraph(std::string_view text);
  // `lines` ends with a line break.
  void code_block(std::string_view lines);
  void table(Cells headings);
  void row(Cells cells);

  const std::string& text() const { return text_; }

 private:
  void begin_block();

  std::string text_;
};

std::string code(std::string_view text);
// Turns "client|list" into "CLIENT LIST".
std::string command_title(std::string_view full_name);
// Escapes the characters of plain text that Markdown would interpret. Code in backticks stays as it is.
std::string escaped(std::string_view plain);

}  // namespace capstan::manual
