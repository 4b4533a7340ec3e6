#include "tools/import/json_replay.h"

#include <absl/strings/ascii.h>

#include <algorithm>

#include "base/number_text.h"
#include "base/text.h"
#include "formats/json/scanner.h"

namespace capstan::tools {
namespace {

// For a path and for a value. Their sum stays below the depth at which RedisJSON silently skips a write.
constexpr size_t kMaxReplayedDepth = 60;

// The names along a path. An empty one stands for any index.
using PlainPath = std::vector<std::string_view>;

bool take_plain_name(json::Scanner& in, PlainPath& path) {
  path.push_back(in.take_while([](char c) { return absl::ascii_isalnum(c) || c == '_' || c == '-' || c == ':'; }));
  return !path.back().empty();
}

// RedisJSON has fewer escapes, and takes the first element for a negative index that is out of range.
bool take_plain_bracket(json::Scanner& in, PlainPath& path) {
  const char quote = in.peek();
  if (in.take('"') || in.take('\'')) {
    path.push_back(in.take_while([](char c) { return !json::needs_escape(c) && c != '\''; }));
    // Its grammar also skips the blanks after an opening quote.
    return !path.back().empty() && path.back()[0] != ' ' && in.take(quote) && in.take(']');
  }
  path.emplace_back();
  return (in.take("-1") || !in.take_while(absl::ascii_isdigit).empty()) && in.take(']');
}

// Returns nullopt unless each segment is one ordinary name or index.
std::optional<PlainPath> plain_path(std::string_view text) {
  PlainPath path;
  if (text == ".") return path;
  json::Scanner in{text};
  bool is_plain = in.take('$') || in.peek() == '.' || in.peek() == '[' || take_plain_name(in, path);
  while (is_plain && !in.at_end() && path.size() < kMaxReplayedDepth)
    is_plain = in.take('.') ? take_plain_name(in, path) : in.take('[') && take_plain_bracket(in, path);
  if (!is_plain || !in.at_end()) return std::nullopt;
  return path;
}

// RedisJSON multiplies or divides the digits by a power of ten. That gives the nearest double only if both are exact.
bool take_exact_number(json::Scanner& in) {
  constexpr uint64_t kMaxExactDigits = uint64_t{1} << 53;
  constexpr int64_t kMaxExactPower = 22;
  const bool is_negative = in.take('-');
  const std::string_view whole = in.take_while(absl::ascii_isdigit);
  const std::string_view fraction = in.take('.') ? in.take_while(absl::ascii_isdigit) : "";
  const bool has_exponent = in.take('e') || in.take('E');
  uint64_t digits = 0;
  for (const std::string_view part : {whole, fraction}) {
    for (const char digit : part) {
      if (digits > INT64_MAX / 10) return false;
      digits = 10 * digits + static_cast<uint64_t>(digit - '0');
    }
  }
  if (digits == 0 && is_negative) return false;
  if (fraction.empty() && !has_exponent) return digits <= INT64_MAX;
  int64_t power = 0;
  if (has_exponent) {
    const int64_t sign = !in.take('+') && in.take('-') ? -1 : 1;
    for (const char digit : in.take_while(absl::ascii_isdigit)) {
      power = 10 * power + sign * (digit - '0');
      if (std::abs(power) > 2 * kMaxExactPower) return false;
    }
  }
  return digits <= kMaxExactDigits && std::abs(power - std::ssize(fraction)) <= kMaxExactPower;
}

enum class Nulls : uint8_t { kAllowed, kRefused };

// The source has accepted the text, so its grammar needs no check.
bool is_plain_value(std::string_view text, Nulls nulls = Nulls::kAllowed) {
  size_t depth = 0;
  for (json::Scanner in{text}; !in.at_end();) {
    const char c = in.peek();
    if (c == '-' || absl::ascii_isdigit(c)) {
      if (!take_exact_number(in)) return false;
      continue;
    }
    in.take(c);
    if (c == '"') {
      do {
        in.take_while([](char next) { return next != '"' && next != '\\'; });
      } while (in.take("\\\\") || in.take("\\\"") || in.take('\\'));
      in.take('"');
    }
    if (c == '[' || c == '{') ++depth;
    if (c == ']' || c == '}') --depth;
    if (depth > kMaxReplayedDepth || (c == 'n' && nulls == Nulls::kRefused)) return false;
  }
  return true;
}

// RedisJSON finds all matches before its first write, so no path may lead through another.
bool has_independent_triples(const Command& command) {
  std::vector<PlainPath> paths;  // each begins with its key
  for (size_t i = 1; i + 2 < command.size(); i += 3) {
    std::optional<PlainPath> path = plain_path(command[i + 1]);
    if (!path || !is_plain_value(command[i + 2])) return false;
    path->insert(path->begin(), command[i]);
    paths.push_back(std::move(*path));
  }
  std::sort(paths.begin(), paths.end());
  const auto is_prefix = [](const PlainPath& first, const PlainPath& second) {
    return first.size() <= second.size() && std::equal(first.begin(), first.end(), second.begin());
  };
  return std::adjacent_find(paths.begin(), paths.end(), is_prefix) == paths.end();
}

bool is_replayable_at(const PlainPath& path, const std::string& name, std::span<const std::string> values) {
  const bool ends_in_index = !path.empty() && path.back().empty();
  if (name == "json.set" && values.size() == 2 && (same_word(values[1], "nx") || same_word(values[1], "xx")))
    values = values.first(1);
  const Nulls nulls = name == "json.merge" ? Nulls::kRefused : Nulls::kAllowed;
  if (!std::ranges::all_of(values, [nulls](const std::string& value) { return is_plain_value(value, nulls); }))
    return false;
  if (name == "json.set" || name == "json.merge" || name == "json.strappend") return values.size() == 1;
  // RedisJSON moves the last member into the gap, and removes a key whose root has become empty.
  if (name == "json.del" || name == "json.forget") return path.empty() || (ends_in_index && path.size() > 1);
  // It rounds to the precision of a typed array.
  if (name == "json.numincrby" || name == "json.nummultby") return values.size() == 1 && !ends_in_index;
  if (name == "json.arrpop") return values.empty() || (values.size() == 1 && parse_integer(values[0]));
  return name == "json.arrappend" || name == "json.arrinsert" || name == "json.arrtrim" || name == "json.toggle" ||
         name == "json.clear";
}

}  // namespace

bool is_replayable_json(const Command& command, bool is_from_valkey) {
  const std::string name = lower(command[0]);
  if (name == "json.mset") return !is_from_valkey && has_independent_triples(command);
  const std::optional<PlainPath> path = command.size() > 2 ? plain_path(command[2]) : PlainPath();
  if (!path) return false;
  // valkey-json is another implementation, which has not been compared.
  if (is_from_valkey && !(path->empty() && (name == "json.set" || name == "json.del"))) return false;
  return is_replayable_at(*path, name, std::span(command).subspan(std::min<size_t>(command.size(), 3)));
}

bool json_reply_needs_copy(std::string_view name, std::string_view reply) {
  if (name == "json.set" || name == "json.merge") return reply == "$-1\r\n";
  // An integer that overflows becomes a double with an exponent here. Older versions of RedisJSON wrap around.
  return (name == "json.numincrby" || name == "json.nummultby") && reply.contains('e');
}

}  // namespace capstan::tools
