#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_replace.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <vector>

#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"
#include "server/config/directive_rows.h"
#include "server/config/directives.h"

namespace capstan::manual {
namespace {

constexpr std::string_view kSectionPrefix = "# ---- ";
constexpr std::string_view kRestartMark = "[start] ";

// A line of conf/capstan.conf, without its "# ".
struct ConfigLine {
  std::string text;
  const Directive* directive = nullptr;  // nullptr: the line is prose, or empty between two paragraphs
};

// `block` is a run of comment lines, which explains some directives and then shows them.
std::vector<ConfigLine> lines_of(const std::string& block) {
  const std::vector<std::string> comments = absl::StrSplit(block, '\n', absl::SkipEmpty());
  std::vector<ConfigLine> lines;
  for (const std::string& comment : comments) {
    std::string text = comment.substr(std::min(comment.find_first_not_of("# "), comment.size()));
    if (text.starts_with(kRestartMark)) text.erase(0, kRestartMark.size());
    const std::string first_word = text.substr(0, text.find(' '));
    const Directive* const directive = find_directive(first_word);
    lines.push_back({text, directive != nullptr && directive->name == first_word ? directive : nullptr});
  }
  return lines;
}

// The largest value of an integer type is no limit that a reader needs to know.
std::string range_text(const Directive& directive) {
  const bool is_unbounded = directive.high >= kMaxInt && (directive.high & (directive.high + 1)) == 0;
  if (is_unbounded) return absl::StrCat("of at least ", directive.low);
  return absl::StrCat("from ", directive.low, " to ", directive.high);
}

std::string values_text(const Directive& directive) {
  switch (directive.kind) {
    case ValueKind::kYesNo:
      return "`yes`, `no`";
    case ValueKind::kInteger:
      return "a number " + range_text(directive);
    case ValueKind::kAutoInteger:
      return "`auto`, or a number " + range_text(directive);
    case ValueKind::kOctal:
      return "an octal number";
    case ValueKind::kMemory:
      return "a size " + range_text(directive);
    case ValueKind::kAutoMemory:
      return "`auto`, or a size " + range_text(directive);
    case ValueKind::kChoice:
      return absl::StrReplaceAll(code(directive.choices), {{" ", "`, `"}});
    case ValueKind::kText:
      return "text";
    case ValueKind::kOwn:
      break;
  }
  return "see above";
}

std::string_view change_text(const Directive& directive) {
  if (directive.has(kAtStartOnly) || directive.has(kProtected) || directive.has(kFixedValue)) return "restart";
  return directive.is_shared() ? "shared" : "node";
}

// The file shows each directive with its default, in the units that people write, as config_test.cc checks. Lists of
// rules are shown by examples instead, and the default of io-threads depends on the machine.
bool is_example(const ConfigLine& line) {
  return line.directive != nullptr && (line.directive->has(kRepeated) || line.directive->name == "io-threads");
}

std::string default_text(const Directive& directive, const std::vector<ConfigLine>& lines) {
  const ConfigLine& line = *std::ranges::find(lines, &directive, &ConfigLine::directive);
  return is_example(line) ? "see above" : code(line.text.substr(directive.name.size() + 1));
}

// Joins neighbouring lines into paragraphs and blocks of examples.
void write_explanation(Markdown& page, const std::vector<ConfigLine>& lines) {
  const auto is_prose = [](const ConfigLine& line) { return line.directive == nullptr && !line.text.empty(); };
  for (auto line = lines.begin(); line != lines.end();) {
    std::vector<std::string> texts;
    if (is_prose(*line)) {
      for (; line != lines.end() && is_prose(*line); ++line) texts.push_back(line->text);
      page.paragraph(escaped(absl::StrJoin(texts, " ")));
    } else if (is_example(*line)) {
      for (; line != lines.end() && is_example(*line); ++line) texts.push_back(line->text);
      page.code_block(absl::StrJoin(texts, "\n") + '\n');
    } else {
      ++line;
    }
  }
}

void write_block(Markdown& page, const std::vector<ConfigLine>& lines) {
  std::vector<const Directive*> directives;
  for (const ConfigLine& line : lines) {
    if (line.directive != nullptr && !std::ranges::contains(directives, line.directive))
      directives.push_back(line.directive);
  }
  if (directives.empty()) return write_explanation(page, lines);

  const auto add_name = [](std::string* title, const Directive* directive) { title->append(directive->name); };
  page.heading(3, absl::StrJoin(directives, ", ", add_name));
  write_explanation(page, lines);
  page.table({"Directive", "Default", "Values", "Change"});
  for (const Directive* const directive : directives) {
    page.row(
        {code(directive->name), default_text(*directive, lines), values_text(*directive), change_text(*directive)});
  }
}

// The text before the first section is about the file itself.
void write_sections(Markdown& page, std::string_view annotated_config) {
  const std::string sections(annotated_config.substr(annotated_config.find(kSectionPrefix)));
  const std::vector<std::string> blocks = absl::StrSplit(sections, "\n\n");
  for (const std::string& block : blocks) {
    if (block.starts_with(kSectionPrefix)) {
      const std::string title = block.substr(kSectionPrefix.size());
      page.heading(2, title.substr(0, title.find(" --")));
    } else {
      write_block(page, lines_of(block));
    }
  }
}

std::string names_of_directives(bool have_effect) {
  std::vector<std::string> names;
  for (const Directive& directive : all_directives()) {
    if (!directive.has(kHidden) && directive.means_nothing() != have_effect) names.push_back(code(directive.name));
  }
  return absl::StrJoin(names, ", ");
}

void write_directives_without_effect(Markdown& page) {
  page.paragraph(
      "These directives of Redis and Valkey have no effect. The server accepts them, warns about them at its start, "
      "and shows them in CONFIG GET: " +
      names_of_directives(false) + '.');
  page.paragraph(
      "Ignoring some values could do harm. So the following directives take only the values shown, at the start and in "
      "CONFIG SET:");
  page.table({"Directive", "Accepted", "Instead"});
  for (const Directive& directive : refusing_directives()) {
    std::vector<std::string> values = absl::StrSplit(std::string(directive.harmless), ' ', absl::SkipEmpty());
    if (!std::ranges::contains(values, directive.initial))
      values.emplace(values.begin(), directive.initial.empty() ? R"("")" : directive.initial);
    page.row({code(directive.name), directive.has(kHidden) ? "none" : code(absl::StrJoin(values, "`, `")),
              directive.advice});
  }
}

}  // namespace

std::string directives_page(std::string_view annotated_config) {
  Markdown page("Directives", "conf/capstan.conf and the directive table");
  page.paragraph(
      "This page explains every directive, with the texts of [conf/capstan.conf](../../conf/capstan.conf). That file "
      "begins with the syntax, the units of sizes, and `include`. docs/reference/configuration.md describes where a "
      "node reads its directives, and the guide shows how to [set up a cluster](docs/guide/production.md).");
  page.paragraph(
      "Ranges of sizes are given in bytes. The column *Change* tells how to give a running node another value:");
  page.table({"Change", "How"});
  page.row({"restart", "Edit the configuration, and restart the node."});
  page.row({"node", "Run `CONFIG SET` on that node."});
  page.row({"shared",
            "Run `CAPSTAN CONFIG SET` for [the whole cluster](docs/reference/cluster.md#cluster-wide-settings), or "
            "`CONFIG SET`."});
  write_sections(page, annotated_config);
  page.heading(2, "Directives without effect");
  write_directives_without_effect(page);
  return page.text();
}

std::string directive_names() {
  Markdown section;
  section.heading(2, "Directives");
  section.paragraph("`conf/capstan.conf` explains the directives that have an effect: " + names_of_directives(true) +
                    ", and `include`, `rename-command`.");
  write_directives_without_effect(section);
  return section.text();
}

}  // namespace capstan::manual
