// Arithmetic on JSON numbers.
#pragma once

#include <optional>

#include "formats/json/value.h"

namespace capstan::json {

enum class Arithmetic : uint8_t { kAdd, kMultiply, kRaise };
// Two int64 give an int64 if the result is one, and all other numbers a double. Returns nullopt if it is not finite.
std::optional<Value> calculate(Arithmetic operation, const Value& a, const Value& b);

// A binary floating-point format, with exponents as std::frexp() returns them.
struct FloatType {
  std::string_view name;
  int significant_bits;
  int min_exponent;
  int max_exponent;
};
inline constexpr FloatType kFloatTypes[] = {
    {"fp16", 11, -13, 16}, {"bf16", 8, -125, 128}, {"fp32", 24, -125, 128}, {"fp64", 53, -1021, 1024}};

// Returns the shortest decimal that reads as the same number of that type, or nullopt if the type cannot hold it.
std::optional<double> round_to(const FloatType& type, double number);
// Whether a narrower type holds `exact`, and RedisJSON prints that value as `printed`.
bool is_printed_as(double exact, double printed);
// Rounds the arrays of numbers within the value. Returns false if a number is out of range.
bool round_arrays(Value& value, const FloatType& type);

}  // namespace capstan::json
