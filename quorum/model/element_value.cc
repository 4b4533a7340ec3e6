#include "quorum/model/element_value.h"

#include <algorithm>
#include <bit>
#include <cfloat>
#include <charconv>
#include <cmath>

#include "base/check.h"
#include "base/number_text.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/mutant.h"

namespace capstan {

namespace {

std::optional<double> score_in(std::string_view value) {
  if (value.size() != sizeof(double)) return std::nullopt;
  const auto score = std::bit_cast<double>(load_le<uint64_t>(value.data()));
  if (std::isnan(score)) return std::nullopt;
  return score;
}

void append_score(double score, std::string& out) { Encoder(out).u64(std::bit_cast<uint64_t>(score)); }

// JSON keeps integers apart from floats, which are doubles.
std::optional<Number> json_number_in(std::string_view text) {
  if (const std::optional<int64_t> integer = parse_integer(text)) return Number::integer(*integer);
  double real = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), real);
  if (error != std::errc() || end != text.data() + text.size() || !std::isfinite(real)) return std::nullopt;
  return Number::real(real);
}

// JSON has no infinity, so a sum of concurrent increments saturates.
double finite_double(const Number& number) {
  return static_cast<double>(std::clamp<long double>(number.as_real(), -DBL_MAX, DBL_MAX));
}

}  // namespace

void append_time(int64_t at_ms, std::string& out) { Encoder(out).u64(static_cast<uint64_t>(at_ms)); }

int64_t time_in(std::string_view value) {
  CHECK(is_value_of(ElementKind::kTtl, value), "a time has eight bytes");
  return static_cast<int64_t>(load_le<uint64_t>(value.data()));
}

bool is_value_of(ElementKind kind, std::string_view value) {
  switch (kind) {
    case ElementKind::kScore:
      return score_in(value).has_value();
    case ElementKind::kTtl:
      return value.size() == sizeof(int64_t);
    case ElementKind::kMember:
      return value.empty();
    default:
      return true;
  }
}

bool fits_origin(Origin origin, ElementKind kind, bool additive, std::string_view value) {
  if (origin == Origin::kUnmarked) return true;
  if (origin == Origin::kCounter) return additive;
  return kind == ElementKind::kString && !additive && (origin == Origin::kSet || is_bit_patch(value));
}

std::optional<Number> number_in(ElementKind kind, std::string_view value) {
  if (kind == ElementKind::kJson) return json_number_in(value);
  if (kind != ElementKind::kScore) return Number::parse(value);
  if (const auto score = score_in(value)) return Number::real(*score);
  return std::nullopt;
}

void append_number(ElementKind kind, const Number& number, std::string& out) {
  if (kind == ElementKind::kScore) {
    append_score(static_cast<double>(number.as_real()), out);
  } else if (kind == ElementKind::kJson && number.is_real() && !mutant(Mutant::kJsonSumLosesItsType)) {
    append_json_number(out, finite_double(number));
  } else {
    number.append_to(out);
  }
}

void add_in_place(ElementKind kind, std::string& value, const Number& addend) {
  if (kind == ElementKind::kScore) {
    const auto score = score_in(value);
    if (!score) return;
    // In double, not in long double, which would round twice.
    const double sum = *score + static_cast<double>(addend.as_real());
    value.clear();
    append_score(std::isnan(sum) ? 0 : sum, value);
  } else if (const auto number = number_in(kind, value)) {
    const bool in_double = kind == ElementKind::kJson && (number->is_real() || addend.is_real());
    const Number sum = in_double ? Number::real(finite_double(*number) + finite_double(addend)) : *number + addend;
    value.clear();
    append_number(kind, sum, value);
  }
}

}  // namespace capstan
