// JSONPath and the legacy paths, as a tree (docs/json.md, "Paths").
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/json/pattern.h"
#include "server/json/value.h"

namespace capstan::json {

struct Selector {
  enum class Kind : uint8_t { kName, kIndex, kSlice, kWildcard, kFilter };
  Kind kind = Kind::kName;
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
    kOr,
    kAnd,
    kNot,
    kEqual,
    kNotEqual,
    kLessOrEqual,
    kGreaterOrEqual,
    kLess,
    kGreater,
    kMatches,
  };
  Kind kind = Kind::kLiteral;
  Value literal;
  std::optional<Pattern> pattern;  // of a literal behind "=~"
  std::vector<Segment> segments;   // of kFromCurrent and kFromRoot
  std::vector<size_t> operands;    // indexes into Path::expressions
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

// The result views `text`. Its names are valid UTF-8.
Result<Path> parse_path(std::string_view text, Budget& budget);

}  // namespace capstan::json
