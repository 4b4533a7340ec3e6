#include "server/admin/manual/markdown.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include <algorithm>

namespace capstan::manual {
namespace {

constexpr std::string_view kManualFolder = "docs/";
constexpr std::string_view kPageSuffix = ".md";

// `text` begins with the path of a page. Returns the length of that path with its anchor.
size_t reference_length(std::string_view text) {
  const size_t path_end = text.find(kPageSuffix) + kPageSuffix.size();
  if (!text.substr(path_end).starts_with('#')) return path_end;
  return std::min(text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_", path_end + 1), text.size());
}

std::string with_links(std::string_view text) {
  std::string linked;
  while (true) {
    const size_t start = text.find(kManualFolder);
    if (text.find(kPageSuffix, start) == std::string_view::npos) return linked.append(text);
    linked.append(text.substr(0, start));
    text.remove_prefix(start);

    const std::string_view reference = text.substr(0, reference_length(text));
    const std::string target = absl::StrReplaceAll(std::string(reference), {{"docs/reference/", ""}, {"docs/", "../"}});
    const std::string_view path = reference.substr(0, reference.find('#'));
    const std::string name(path.substr(path.rfind('/') + 1));
    linked.append(linked.ends_with("](") ? target : absl::StrCat("[", name, "](", target, ")"));
    text.remove_prefix(reference.size());
  }
}

}  // namespace

Markdown::Markdown(std::string_view title, std::string_view source) {
  heading(1, title);
  paragraph("<!-- Do not edit this page. `./capstan docs` generates it from " + std::string(source) + ". -->");
}

void Markdown::begin_block() {
  if (!text_.empty()) text_ += '\n';
}

void Markdown::heading(size_t level, std::string_view title) {
  paragraph(std::string(level, '#').append(" ").append(title));
}

void Markdown::paragraph(std::string_view text) {
  begin_block();
  text_.append(with_links(text)).append("\n");
}

void Markdown::code_block(std::string_view lines) {
  begin_block();
  text_.append("```\n").append(lines).append("```\n");
}

void Markdown::table(Cells headings) {
  begin_block();
  row(headings);
  for (size_t column = 0; column < headings.size(); ++column) text_.append("|---");
  text_.append("|\n");
}

// A '|' would end the cell.
void Markdown::row(Cells cells) {
  for (const std::string_view cell : cells)
    text_.append("| ").append(absl::StrReplaceAll(with_links(cell), {{"|", "\\|"}})).append(" ");
  text_.append("|\n");
}

std::string code(std::string_view text) { return '`' + std::string(text) + '`'; }

std::string command_title(std::string_view full_name) {
  return absl::StrReplaceAll(absl::AsciiStrToUpper(std::string(full_name)), {{"|", " "}});
}

std::string escaped(std::string_view plain) {
  constexpr std::string_view kSpecial = "\\*_<$";
  std::string text;
  bool is_code = false;
  for (const char c : plain) {
    if (c == '`') is_code = !is_code;
    if (!is_code && kSpecial.contains(c)) text += '\\';
    text += c;
  }
  return text;
}

}  // namespace capstan::manual
