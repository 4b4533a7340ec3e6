#include "server/http/result_encoder.h"

#include <algorithm>

#include "resp/number.h"
#include "server/http/json_strings.h"
#include "server/http/reply_json.h"
#include "server/http/reply_reading.h"

namespace capstan::http {
namespace {

constexpr size_t kUnslicedBytes = 1024;  // a string up to this size needs no frame
constexpr int64_t kMaxPortableInteger = (int64_t{1} << 53) - 1;

void append_integer(std::string& out, std::string_view digits) {
  const std::optional<int64_t> number = resp::parse_integer(digits);
  if (number && *number >= -kMaxPortableInteger && *number <= kMaxPortableInteger) {
    out += std::to_string(*number);
  } else {
    out += dump_with_replacements({{kIntegerTag, digits}});
  }
}

}  // namespace

ResultEncoder::ResultEncoder(std::string_view reply) : rest_(reply) {
  frames_.reserve(4);
  frames_.push_back({.kind = Kind::kValues, .count = 1});
}

uint64_t ResultEncoder::text_size(std::string_view reply) {
  uint64_t size = 0;
  std::string piece;
  for (ResultEncoder encoder(reply); !encoder.is_done(); piece.clear()) {
    Frame& frame = encoder.frames_.back();
    if (frame.is_string()) {  // measuring is much faster than encoding
      size += frame.kind == Kind::kEscaped ? json::escaped_size(frame.bytes) : base64_size(frame.bytes);
      frame.next = frame.count;
    }
    encoder.step(piece);
    size += piece.size();
  }
  return size;
}

void ResultEncoder::write(std::string& out, size_t size) {
  while (!is_done() && out.size() <= size) step(out);
}

void ResultEncoder::step(std::string& out) {
  Frame& frame = frames_.back();
  if (frame.next >= frame.count) {
    out += frame.ending;
    if (frame.kind == Kind::kMembers) rest_ = frame.bytes;
    return frames_.pop_back();
  }
  if (frame.is_string()) {
    const std::string_view slice = frame.bytes.substr(frame.next, kSliceBytes);
    frame.next += slice.size();
    return frame.kind == Kind::kEscaped ? json::append_escaped(out, slice) : append_base64(out, slice);
  }
  const size_t index = frame.next++;
  if (frame.kind == Kind::kMembers && index % 2 == 1) {
    out += ':';
    rest_ = frame.members[index / 2].value;
    return begin_value(out);
  }
  if (index > 0) out += ',';
  if (frame.kind == Kind::kMembers) return begin_string(frame.members[index / 2].name, out);
  frame.kind == Kind::kPairs ? begin_array(2, out) : begin_value(out);
}

void ResultEncoder::begin_value(std::string& out) {
  while (rest_.at(0) == '|') {  // attributes
    for (int64_t left = 2 * resp::parse_integer(take_line(rest_)).value_or(0); left > 0; --left) take_value(rest_);
  }
  const char type = rest_[0];
  if (type == '-' || type == '!' || type == ',' || type == '#')
    return void(out += dump_with_replacements(decode_reply(take_value(rest_).bytes)));
  const std::string_view line = take_line(rest_);
  if (type == '+') return begin_string(line, out);
  if (type == ':' || type == '(') return append_integer(out, line);
  const int64_t number = resp::parse_integer(line).value_or(-1);
  if (number < 0) return void(out += "null");  // STRONG ID may repeat a reply that was written in RESP2
  const auto size = static_cast<size_t>(number);
  if (type == '$') return begin_string(take_bytes(rest_, size), out);
  if (type == '=') return begin_string(without_format(take_bytes(rest_, size)), out);
  type == '%' ? begin_map(size, out) : begin_array(size, out);
}

void ResultEncoder::begin_string(std::string_view bytes, std::string& out) {
  if (json::is_utf8(bytes)) {
    out += '"';
    if (bytes.size() <= kUnslicedBytes) {
      json::append_escaped(out, bytes);
      return void(out += '"');
    }
    frames_.push_back({.kind = Kind::kEscaped, .count = bytes.size(), .ending = "\"", .bytes = bytes});
  } else {
    out.append("{\"").append(kBase64Tag).append("\":\"");
    frames_.push_back({.kind = Kind::kBase64, .count = bytes.size(), .ending = "\"}", .bytes = bytes});
  }
}

void ResultEncoder::begin_array(size_t size, std::string& out) {
  out += '[';
  frames_.push_back({.kind = Kind::kValues, .count = size, .ending = "]"});
}

void ResultEncoder::begin_map(size_t size, std::string& out) {
  if (std::optional<std::vector<Member>> members = take_plain_members(size)) {
    out += '{';
    frames_.push_back(
        {.kind = Kind::kMembers, .count = 2 * size, .ending = "}", .bytes = rest_, .members = std::move(*members)});
  } else {
    out += R"({"$map":[)";
    frames_.push_back({.kind = Kind::kPairs, .count = size, .ending = "]}"});
  }
}

std::optional<std::vector<ResultEncoder::Member>> ResultEncoder::take_plain_members(size_t size) {
  std::vector<Member> members;
  members.reserve(size);
  std::string_view rest = rest_;
  while (members.size() < size) {
    const resp::Reply key = take_value(rest);
    const std::string_view name = key.type == '=' ? without_format(key.text) : key.text;
    const bool is_string = !key.is_null && (key.type == '$' || key.type == '+' || key.type == '=');
    if (!is_string || name.starts_with('$') || !json::is_utf8(name)) return std::nullopt;
    members.push_back({name, take_value(rest).bytes});
  }
  std::ranges::sort(members, {}, &Member::name);
  if (std::ranges::adjacent_find(members, {}, &Member::name) != members.end()) return std::nullopt;
  rest_ = rest;
  return members;
}

}  // namespace capstan::http
