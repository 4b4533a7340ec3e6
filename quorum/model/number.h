// What an increment adds: an integer, or a float as Redis' *FLOAT commands have it (long double). A float may be
// infinite (a score can be), but is never NaN: where a sum would be (inf − inf), it is 0, as in Redis' ZUNIONSTORE.
#pragma once

#include <bit>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace capstan {

class Number {
 public:
  Number() = default;
  static Number integer(int64_t value);
  static Number real(long double value);

  bool is_real() const { return real_; }
  int64_t as_integer() const { return real_ ? 0 : load<int64_t>(); }
  long double as_real() const { return real_ ? load<long double>() : static_cast<long double>(load<int64_t>()); }

  // The number that a value is: an integer if INCRBY would accept it, else a float if INCRBYFLOAT would.
  static std::optional<Number> parse(std::string_view text);
  // As Redis prints it: an integer in decimal; a float as INCRBYFLOAT does (base/number_text.h).
  void append_to(std::string& out) const;

  // Integers saturate at the bounds of int64; an integer plus a float is a float.
  friend Number operator+(const Number& a, const Number& b);
  friend bool operator==(const Number& a, const Number& b);

  // Exact and portable: a float travels as mantissa × 2^exponent. (Where long double has more than 64 bits of mantissa,
  // it is rounded to 64.)
  template <typename Out>
  void encode(Out& out) const;
  static Number decode(Decoder& in);

 private:
  enum Tag : uint8_t { kInteger, kPositive, kNegative, kPositiveInfinity, kNegativeInfinity };

  template <typename T>
  T load() const {
    T value;
    std::memcpy(&value, words_, sizeof value);
    return value;
  }

  // The integer or the float. A member of type long double would align every effect and amendment to 16 bytes.
  uint64_t words_[2] = {};
  bool real_ = false;
  static_assert(sizeof(long double) <= sizeof words_);
};

template <typename Out>
void Number::encode(Out& out) const {
  if (!real_) {
    out.u8(kInteger);
    out.signed_varint(as_integer());
    return;
  }
  const long double value = as_real();
  const bool negative = std::signbit(value);
  if (std::isinf(value)) {
    out.u8(negative ? kNegativeInfinity : kPositiveInfinity);
    return;
  }
  int exponent;
  const long double fraction = std::frexp(std::fabs(value), &exponent);
  auto mantissa = static_cast<uint64_t>(std::ldexp(fraction, 64));
  const int zeros = mantissa == 0 ? 0 : std::countr_zero(mantissa);
  mantissa >>= zeros;
  out.u8(negative ? kNegative : kPositive);
  out.varint(mantissa);
  out.signed_varint(mantissa == 0 ? 0 : exponent - 64 + zeros);
}

}  // namespace capstan
