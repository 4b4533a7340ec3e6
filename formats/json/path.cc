#include "formats/json/path.h"

#include <algorithm>
#include <charconv>

#include "formats/json/parser.h"
#include "formats/json/printer.h"
#include "formats/json/scanner.h"

namespace capstan::json {
namespace {

constexpr std::string_view kBlanks = " \t\r\n";

bool is_among(char c, std::string_view characters) { return characters.contains(c); }

// Each rule returns false on an error. A rule for an expression leaves it last in Path::expressions.
class PathParser {
 public:
  PathParser(Path& path, Budget& budget) : in_{path.text}, path_(path), budget_(budget) {}

  bool run() {
    const std::string_view text = path_.text;
    const size_t second = text.find_first_not_of(kBlanks, 1);
    path_.is_legacy = text != "$" && !(text.starts_with('$') && second < text.size() && is_among(text[second], ".["));
    if (text == ".") return true;
    if (!path_.is_legacy) {
      in_.take("$");
    } else if (!is_among(in_.peek(), ".[") && !shorthand(path_.segments.emplace_back())) {
      return false;
    }
    return segments(path_.segments) && in_.at_end();
  }

  Error error() const {
    const size_t position = path_.text.size() - in_.rest.size() + 1;
    return invalid("ERR invalid JSON path at byte " + std::to_string(position).append(reason_));
  }

 private:
  using Kind = Expression::Kind;
  static constexpr size_t kStepsPerPart = 24;  // bounds the memory of a command with many paths

  void skip_space() {
    in_.take_while([](char c) { return is_among(c, kBlanks); });
  }

  [[gnu::noinline]] bool token(std::string_view text) {
    skip_space();
    return in_.take(text);
  }

  bool fail(std::string_view reason) {
    reason_ = reason;
    return false;
  }

  // --- segments

  // Skips blanks only if a segment follows.
  bool at_segment() {
    const size_t next = in_.rest.find_first_not_of(kBlanks);
    if (next >= in_.rest.size() || !is_among(in_.rest[next], ".[")) return false;
    in_.rest.remove_prefix(next);
    return true;
  }

  bool segments(std::vector<Segment>& out) {
    while (at_segment()) {
      budget_.charge(kStepsPerPart);
      Segment& segment = out.emplace_back();
      segment.descends = in_.take(".") && in_.peek() == '.';
      in_.take(".");
      if (!(in_.take("[") ? bracket(segment) : shorthand(segment))) return false;
    }
    return true;
  }

  bool shorthand(Segment& segment) {
    Selector& selector = segment.selectors.emplace_back();
    if (in_.take("*")) {
      selector.kind = Selector::Kind::kWildcard;
      return true;
    }
    selector.name = in_.take_while([this](char c) {
      return static_cast<unsigned char>(c) > ' ' && !is_among(c, nesting_ == 0 ? ".[]()*,'\"" : ".[]()*,'\"=!<>&|");
    });
    selector.has_tilde_suffix = selector.name.ends_with('~');
    return !selector.name.empty();
  }

  bool bracket(Segment& segment) {
    do {
      if (!bracket_item(segment.selectors.emplace_back())) return false;
    } while (token(","));
    return token("]");
  }

  bool bracket_item(Selector& selector) {
    budget_.charge(kStepsPerPart);
    if (token("*")) {
      selector.kind = Selector::Kind::kWildcard;
      return true;
    }
    if (is_among(in_.peek(), "'\"")) return quoted(selector.name);
    if (!token("?")) return index_or_slice(selector);
    if (!nested_condition()) return false;
    selector.kind = Selector::Kind::kFilter;
    selector.filter = last();
    return true;
  }

  bool index_or_slice(Selector& selector) {
    const bool has_start = integer(selector.start);
    selector.kind = token(":") ? Selector::Kind::kSlice : Selector::Kind::kIndex;
    if (selector.kind == Selector::Kind::kIndex) return has_start;
    const bool has_end = integer(selector.end);
    if (token(":")) integer(selector.step);
    if (!has_start) selector.start = selector.step < 0 ? -1 : 0;
    if (!has_end) selector.end = selector.step < 0 ? INT64_MIN : INT64_MAX;
    return true;
  }

  bool integer(int64_t& out) {
    skip_space();
    const auto [end, error] = std::from_chars(in_.rest.data(), in_.rest.data() + in_.rest.size(), out);
    if (error == std::errc()) in_.rest.remove_prefix(static_cast<size_t>(end - in_.rest.data()));
    return error == std::errc();
  }

  // Rewrites the string as a JSON string, and parses that. An unknown escape keeps its backslash, for patterns.
  bool quoted(std::string& out) {
    const std::string_view quote = in_.rest.substr(0, 1);
    std::string text(1, '"');
    for (in_.take(quote); !in_.take(quote); in_.rest.remove_prefix(1)) {
      const bool escaped = in_.take("\\");
      if (in_.at_end()) return false;
      const char c = in_.peek();
      if (c == '"' || (escaped && c != '\'')) text.append(is_among(c, "\"\\/bfnrtu") ? 1 : 2, '\\');
      static_cast<unsigned char>(c) < ' ' ? text += json::escaped({&c, 1}) : text += c;
    }
    text.push_back('"');
    Value value;
    if (!json_value(text, value) || !value.is<std::string>()) return false;
    out = std::move(*value.as<std::string>());
    return true;
  }

  static bool json_value(std::string_view text, Value& out) {
    Size size;
    Result<Value> value = parse(text, size);
    if (value) out = std::move(*value);
    return value.ok();
  }

  // --- filters

  size_t last() const { return path_.expressions.size() - 1; }

  [[gnu::noinline]] Expression& add(Kind kind, std::vector<size_t> operands = {}) {
    budget_.charge(kStepsPerPart);
    Expression& expression = path_.expressions.emplace_back();
    expression.is_constant = kind != Kind::kFromCurrent && std::ranges::all_of(operands, [this](size_t each) {
                               return path_.expressions[each].is_constant;
                             });
    expression.kind = kind;
    expression.operands = std::move(operands);
    return expression;
  }

  bool nested_condition() {
    if (++nesting_ > kMaxPathNesting) return fail(": nested deeper than 32 levels");
    const bool valid = chain(Kind::kOr);
    --nesting_;
    return valid;
  }

  bool chain(Kind kind) {
    std::vector<size_t> operands;
    do {
      if (!(kind == Kind::kOr ? chain(Kind::kAnd) : negation())) return false;
      operands.push_back(last());
    } while (token(kind == Kind::kOr ? "||" : "&&"));
    if (operands.size() > 1) add(kind, std::move(operands));
    return true;
  }

  bool negation() {
    const bool negated = token("!");
    if (!(token("(") ? nested_condition() && token(")") : comparison())) return false;
    if (negated) add(Kind::kNot, {last()});
    return true;
  }

  bool comparison() {
    static constexpr std::pair<std::string_view, Kind> kOperators[] = {
        {"==", Kind::kEqual}, {"!=", Kind::kNotEqual}, {"<=", Kind::kLessOrEqual}, {">=", Kind::kGreaterOrEqual},
        {"<", Kind::kLess},   {">", Kind::kGreater},   {"=~", Kind::kMatches}};
    if (!operand()) return false;
    const size_t left = last();
    if (path_.expressions[left].is_condition()) return true;
    for (const auto& [text, kind] : kOperators) {
      if (!token(text)) continue;
      if (!value_operand()) return false;
      add(kind, {left, last()});
      return kind != Kind::kMatches || compile_literal() ||
             fail(": the regular expression is invalid, unsupported or too large");
    }
    return path_.expressions[left].is_query();
  }

  // Returns false if the last expression has a literal that is no valid pattern.
  bool compile_literal() {
    Expression& expression = path_.expressions.back();
    const Expression& source = path_.expressions[expression.operands[1]];
    if (source.kind != Kind::kLiteral) return true;
    budget_.charge(kMaxPatternMemory / 8);  // bounds the memory of a command with many patterns
    if (const auto* const text = source.literal.as<std::string>())
      expression.pattern = Pattern::compile(*text, expression.dialect, budget_);
    return expression.pattern.has_value();
  }

  bool value_operand() { return operand() && !path_.expressions.back().is_condition(); }

  bool function_call(Kind kind, Pattern::Dialect dialect) {
    if (++nesting_ > kMaxPathNesting) return fail(": nested deeper than 32 levels");
    if (!value_operand()) return false;
    std::vector<size_t> arguments{last()};
    if (kind == Kind::kMatches) {
      if (!token(",") || !value_operand()) return false;
      arguments.push_back(last());
    } else if (kind != Kind::kLength && !path_.expressions.back().is_query()) {
      return fail(": the function takes a path");
    }
    --nesting_;
    add(kind, std::move(arguments)).dialect = dialect;
    if (kind == Kind::kMatches) compile_literal();  // in RFC 9535, an invalid pattern matches nothing
    return token(")");
  }

  bool operand() {
    if (token("length(")) return function_call(Kind::kLength, {});
    if (token("count(")) return function_call(Kind::kCount, {});
    if (token("value(")) return function_call(Kind::kValue, {});
    if (token("match(")) return function_call(Kind::kMatches, Pattern::Dialect::kMatch);
    if (token("search(")) return function_call(Kind::kMatches, Pattern::Dialect::kSearch);
    if (const bool from_root = token("$"); from_root || token("@")) {
      std::vector<Segment> query;
      if (!segments(query)) return false;
      add(from_root ? Kind::kFromRoot : Kind::kFromCurrent).segments = std::move(query);
      return true;
    }
    Value& literal = add(Kind::kLiteral).literal;
    if (!is_among(in_.peek(), "'\""))
      return json_value(in_.take_while([](char c) { return !is_among(c, " \t\r\n[]{(),=!<>&|"); }), literal);
    std::string text;
    if (!quoted(text)) return false;
    literal = Value::of(std::move(text));
    return true;
  }

  Scanner in_;
  Path& path_;
  Budget& budget_;
  unsigned nesting_ = 0;
  std::string_view reason_;
};

}  // namespace

bool Path::is_static() const {
  for (const Segment& segment : segments) {
    const Selector::Kind kind = segment.selectors[0].kind;
    if (segment.descends || segment.selectors.size() > 1) return false;
    if (kind != Selector::Kind::kName && kind != Selector::Kind::kIndex) return false;
  }
  return true;
}

Result<Path> parse_path(std::string_view text, Budget& budget) {
  if (text.size() > kMaxPathBytes) return invalid("ERR JSON path exceeds the limit of 16 KiB");
  budget.charge(8 + text.size() / 4);
  if (!is_utf8(text)) return invalid("ERR invalid JSON path: it is not UTF-8");
  Path path{.text = text};
  PathParser parser(path, budget);
  if (!parser.run()) return parser.error();
  return path;
}

}  // namespace capstan::json
