#include "formats/json/numbers.h"

#include <algorithm>
#include <charconv>
#include <cmath>

namespace capstan::json {
namespace {

std::optional<int64_t> calculate_exactly(Arithmetic operation, int64_t x, int64_t y) {
  int64_t result = 1;
  bool overflows = y < 0;
  if (operation == Arithmetic::kAdd) overflows = __builtin_add_overflow(x, y, &result);
  if (operation == Arithmetic::kMultiply) overflows = __builtin_mul_overflow(x, y, &result);
  for (; operation == Arithmetic::kRaise && y > 0 && !overflows; y /= 2)
    overflows =
        (y % 2 == 1 && __builtin_mul_overflow(result, x, &result)) || (y > 1 && __builtin_mul_overflow(x, x, &x));
  return overflows ? std::nullopt : std::optional(result);
}

double nearest_of(const FloatType& type, double number) {
  int exponent = 0;
  std::frexp(number, &exponent);
  const int unit = std::max(exponent, type.min_exponent) - type.significant_bits;
  return std::ldexp(std::nearbyint(std::ldexp(number, -unit)), unit);
}

}  // namespace

std::optional<Value> calculate(Arithmetic operation, const Value& a, const Value& b) {
  if (const int64_t* x = a.as<int64_t>(), *y = b.as<int64_t>(); x != nullptr && y != nullptr) {
    if (const std::optional<int64_t> exact = calculate_exactly(operation, *x, *y)) return Value::of(*exact);
    // A large exponent would lose its parity as a double.
    if (operation == Arithmetic::kRaise && *x == -1) return Value::of(*y % 2 == 0 ? 1.0 : -1.0);
  }
  const auto x = static_cast<double>(a.number().value()), y = static_cast<double>(b.number().value());
  const double result = operation == Arithmetic::kAdd        ? x + y
                        : operation == Arithmetic::kMultiply ? x * y
                                                             : std::pow(x, y);
  if (!std::isfinite(result)) return std::nullopt;
  return Value::of(result);
}

std::optional<double> round_to(const FloatType& type, double number) {
  if (type.significant_bits == std::numeric_limits<double>::digits) return number;
  const double rounded = nearest_of(type, number);
  if (!(std::fabs(rounded) < std::ldexp(1.0, type.max_exponent))) return std::nullopt;
  if (rounded == std::trunc(rounded) && type.significant_bits < 16) return rounded;  // as RedisJSON prints it
  // For its 16-bit types, RedisJSON rounds a tie of decimals away from zero.
  const double shown = type.significant_bits < 16 ? std::nextafter(rounded, 2 * rounded) : rounded;
  for (int decimals = 0;; ++decimals) {
    char text[32];
    double shorter = 0;
    std::from_chars(text, std::to_chars(text, std::end(text), shown, std::chars_format::scientific, decimals).ptr,
                    shorter);
    if (nearest_of(type, shorter) == rounded) return shorter;
  }
}

bool is_printed_as(double exact, double printed) {
  return std::ranges::any_of(kFloatTypes, [&](const FloatType& type) {
    return nearest_of(type, exact) == exact && round_to(type, exact) == printed;
  });
}

bool round_arrays(Value& value, const FloatType& type) {
  const Array* const array = value.as<Array>();
  const bool is_numeric =
      array != nullptr && std::ranges::all_of(*array, [](const Value& item) { return item.number().has_value(); });
  for (size_t i = 0; i < value.child_count(); ++i) {
    Value& child = value.child(i);
    if (is_numeric) {
      const std::optional<double> rounded = round_to(type, static_cast<double>(child.number().value()));
      if (!rounded) return false;
      child = Value::of(*rounded);
    } else if (!round_arrays(child, type)) {
      return false;
    }
  }
  return true;
}

}  // namespace capstan::json
