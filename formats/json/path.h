// JSONPath and the legacy paths, as a tree (docs/reference/json.md, "Paths").
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "formats/json/pattern.h"
#include "formats/json/value.h"

namespace capstan::json {

struct Selector {
  enum class Kind : uint8_t { kName, kIndex, kSlice, kWildcard, kFilter };
  Kind kind = Kind::kName;
  bool has_tilde_suffix = false;  // the name is not quoted, and Redis 8.10 reads its last byte as an operator
  std::string name;
  int64_t start = 0;  // also of kIndex
  int64_t end = 0;
  int64_t step = 1;
  size_t filter = 0;  // an index into Path::expressions
};

struct Segment {
  bool descends = false;  // ".."
  std::vector<Selector> selectors;
};

struct Expression {
  enum class Kind : uint8_t {
    kLiteral,
    kFromCurrent,
    kFromRoot,
    kLength,
    kCount,
    kValue,
    kOr,  // this and the following ones are conditions
    kAnd,
    kNot,
    kEqual,
    kNotEqual,
    kLessOrEqual,
    kGreaterOrEqual,
    kLess,
    kGreater,
    kMatches,  // "=~", match() and search()
  };
  Kind kind = Kind::kLiteral;
  Value literal;
  bool is_constant = false;  // it does not depend on "@"
  Pattern::Dialect dialect = Pattern::Dialect::kOperator;
  std::optional<Pattern> pattern;  // of kMatches with a valid literal
  std::vector<Segment> segments;   // of kFromCurrent and kFromRoot
  std::vector<size_t> operands;    // indexes into Path::expressions

  bool is_query() const { return kind == Kind::kFromCurrent || kind == Kind::kFromRoot; }
  bool is_condition() const { return kind >= Kind::kOr; }
};

struct Path {
  std::string_view text;
  bool is_legacy = false;
  std::vector<Segment> segments;
  std::vector<Expression> expressions;  // of all filters

  bool is_root() const { return segments.empty(); }
  // Whether each segment is one name or one index.
  bool is_static() const;
};

// The result views `text`. Its names are valid UTF-8. It throws a Rejection if it exhausts the budget.
Result<Path> parse_path(std::string_view text, Budget& budget);

}  // namespace capstan::json
