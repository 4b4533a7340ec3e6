#include "formats/rdb/cbor.h"

#include <bit>
#include <cmath>

#include "formats/json/printer.h"
#include "formats/rdb/input.h"

namespace capstan::rdb {
namespace {

constexpr const char* kBadCbor = "invalid CBOR in a JSON document";

enum class NumberKind : uint8_t { kUnsigned, kSigned, kFloat, kBrainFloat };

struct TypedArray {
  uint64_t tag;
  NumberKind kind;
  size_t width;
};

const TypedArray& typed_array(uint64_t tag) {
  using enum NumberKind;
  constexpr uint64_t kPrivateTag = 0x10000;  // RFC 8746 has no bfloat16
  static constexpr TypedArray kArrays[] = {{64, kUnsigned, 1}, {69, kUnsigned, 2}, {70, kUnsigned, 4},
                                           {71, kUnsigned, 8}, {72, kSigned, 1},   {77, kSigned, 2},
                                           {78, kSigned, 4},   {79, kSigned, 8},   {84, kFloat, 2},
                                           {85, kFloat, 4},    {86, kFloat, 8},    {kPrivateTag, kBrainFloat, 2}};
  for (const TypedArray& array : kArrays) {
    if (array.tag == tag) return array;
  }
  throw FormatError("unknown CBOR tag " + std::to_string(tag) + " in a JSON document");
}

double float_from_bits(uint64_t bits, size_t width) {
  if (width == 8) return std::bit_cast<double>(bits);
  if (width == 4) return static_cast<double>(std::bit_cast<float>(static_cast<uint32_t>(bits)));
  const auto exponent = static_cast<int>(bits >> 10 & 31);
  const auto fraction = static_cast<double>(bits & 1023);
  if (exponent == 31) return HUGE_VAL;
  const double magnitude = exponent == 0 ? std::ldexp(fraction, -24) : std::ldexp(1024 + fraction, exponent - 25);
  return (bits & 0x8000) != 0 ? -magnitude : magnitude;
}

// As in RedisJSON, infinity and NaN become null.
json::Value float_value(uint64_t bits, size_t width) {
  const double number = float_from_bits(bits, width);
  return std::isfinite(number) ? json::Value::of(number) : json::Value();
}

class CborConverter {
 public:
  CborConverter(std::string_view cbor, uint64_t max_bytes) : in_(cbor), out_(max_bytes) {}

  // Converts one scalar, or the start or end of a container. Returns whether more remain.
  bool step() {
    open_.empty() ? read_item() : continue_container(open_.back());
    require(in_.ok(), "the CBOR of a JSON document is cut short");
    require(!out_.overflowed(), "the text of a JSON document exceeds proto-max-bulk-len");
    require(!open_.empty() || in_.done(), "more data follows the CBOR of a JSON document");
    return !open_.empty();
  }

  std::string& text() { return out_.text(); }

 private:
  enum class Major : uint8_t { kUnsigned, kNegative, kBytes, kText, kArray, kMap, kTag, kSimple };
  struct Head {
    Major major;
    uint64_t argument = 0;
    size_t width = 0;  // of the argument; 0 if the first byte holds it
  };
  struct Container {
    uint64_t left = 0;
    bool is_object = false;
    const TypedArray* type = nullptr;
  };

  Head read_head() {
    constexpr unsigned kOneByte = 24, kEightBytes = 27;
    const uint8_t first = in_.u8();
    const auto major = static_cast<Major>(first >> 5);
    const unsigned info = first & 31u;
    if (info < kOneByte) return {major, info};
    require(info <= kEightBytes, kBadCbor);
    Head head{major, 0, size_t{1} << (info - kOneByte)};
    for (const char byte : in_.raw(head.width)) head.argument = head.argument << 8 | static_cast<uint8_t>(byte);
    return head;
  }

  uint64_t read_size(Major expected) {
    const Head head = read_head();
    require(head.major == expected, kBadCbor);
    return head.argument;
  }

  void read_item() {
    const Head head = read_head();
    switch (head.major) {
      case Major::kUnsigned:
        return out_.raw(std::to_string(head.argument));
      case Major::kNegative:
        require(head.argument <= INT64_MAX, kBadCbor);
        return out_.raw(std::to_string(-1 - static_cast<int64_t>(head.argument)));
      case Major::kText:
        return out_.value(json::Value::of(std::string(in_.raw(head.argument))));
      case Major::kArray:
      case Major::kMap:
        return open({head.argument, head.major == Major::kMap});
      case Major::kTag:
        return open_typed_array(typed_array(head.argument));
      case Major::kSimple:
        return out_.value(simple_value(head));
      case Major::kBytes:
        throw FormatError(kBadCbor);
    }
  }

  static json::Value simple_value(const Head& head) {
    constexpr uint64_t kFalse = 20, kTrue = 21, kNull = 22;
    if (head.width >= 2) return float_value(head.argument, head.width);
    require(head.argument >= kFalse && head.argument <= kNull, kBadCbor);
    return head.argument == kNull ? json::Value() : json::Value::of(head.argument == kTrue);
  }

  void open(Container container) {
    require(open_.size() < json::kMaxDepth, "a JSON document is nested too deeply");
    open_.push_back(container);
    out_.open(container.is_object ? "{" : "[");
  }

  void open_typed_array(const TypedArray& type) {
    const uint64_t size = read_size(Major::kBytes);
    require(size % type.width == 0, kBadCbor);
    open({size / type.width, false, &type});
  }

  void continue_container(Container& container) {
    if (container.left == 0) {
      out_.close(container.is_object ? "}" : "]");
      return open_.pop_back();
    }
    --container.left;
    container.is_object ? out_.member(in_.raw(read_size(Major::kText))) : out_.element();
    container.type != nullptr ? read_typed_number(*container.type) : read_item();
  }

  void read_typed_number(const TypedArray& type) {
    const int64_t number = signed_integer(in_.raw(type.width));
    if (type.kind == NumberKind::kSigned) return out_.raw(std::to_string(number));
    const uint64_t bits = static_cast<uint64_t>(number) & UINT64_MAX >> (64 - 8 * type.width);
    if (type.kind == NumberKind::kUnsigned) return out_.raw(std::to_string(bits));
    out_.value(type.kind == NumberKind::kFloat ? float_value(bits, type.width) : float_value(bits << 16, 4));
  }

  Decoder in_;
  json::Printer out_;
  std::vector<Container> open_;
};

}  // namespace

Steps cbor_to_json(std::string_view cbor, uint64_t max_bytes, std::string& text) {
  constexpr size_t kBytesPerStep = 256;
  CborConverter converter(cbor, max_bytes);
  for (size_t counted = 0; converter.step();) {
    for (; counted + kBytesPerStep < converter.text().size(); counted += kBytesPerStep) co_yield {};
  }
  text = std::move(converter.text());
}

}  // namespace capstan::rdb
