#include "server/http/response_body.h"

#include <utility>

#include "base/number_text.h"
#include "server/http/json_strings.h"
#include "server/http/reply_json.h"

namespace capstan::http {
namespace {

constexpr size_t kShortStringBytes = 256;
constexpr size_t kPieceBytes = 256 << 10;

}  // namespace

ResponseBody ResponseBody::of_json(Json value) {
  ResponseBody body;
  std::string text;
  text.reserve(kShortStringBytes);
  body.add_json(value, text);
  body.add(Encoding::kNone, std::move(text += '\n'));
  return body;
}

ResponseBody ResponseBody::of_items(std::string before, Json items, std::string_view after) {
  ResponseBody body;
  std::string text = std::move(before);
  text.reserve(kShortStringBytes);
  for (Json& item : items) {
    if (&item != &items.front()) text += ',';
    body.add_json(item, text);
  }
  body.add(Encoding::kNone, std::move(text += after));
  return body;
}

void ResponseBody::add(Encoding encoding, std::string bytes) {
  if (bytes.empty()) return;
  size_ += encoding == Encoding::kEscaped  ? json::escaped_size(bytes)
           : encoding == Encoding::kBase64 ? base64_size(bytes)
           : encoding == Encoding::kResult ? ResultEncoder::text_size(bytes)
                                           : bytes.size();
  memory_bytes_ += bytes.size();
  parts_.push_back({encoding, std::move(bytes)});
}

// Empties the containers, because the library would allocate a stack to destroy each one that has elements.
void ResponseBody::add_json(Json& value, std::string& text) {
  if (auto* const bytes = value.get_ptr<std::string*>(); bytes != nullptr && json::is_utf8(*bytes))
    return add_string(Encoding::kEscaped, std::move(*bytes), text);
  if (value.is_null()) return void(text += "null");
  if (value.type() == Json::value_t::number_integer) return capstan::append_integer(text, value.get<int64_t>());
  if (value.is_boolean()) return void(text += value.get<bool>() ? "true" : "false");
  if (value.is_primitive()) return void(text += dump_with_replacements(value));
  if (auto* const items = value.get_ptr<Json::array_t*>()) {
    text += '[';
    for (Json& item : *items) {
      if (&item != items->data()) text += ',';
      add_json(item, text);
    }
    items->clear();
    return void(text += ']');
  }
  if (std::string* const ready = find_json_text(value)) return add_string(Encoding::kNone, std::move(*ready), text);
  if (std::string* const reply = find_deferred_result(value)) {
    add(Encoding::kNone, std::exchange(text, {}));
    return add(Encoding::kResult, std::move(*reply));
  }
  if (std::string* const bytes = find_base64_string(value))
    return add_string(Encoding::kBase64, std::move(*bytes), text);
  text += '{';
  bool is_first = true;
  for (auto& [name, member] : value.get_ref<Json::object_t&>()) {
    if (!std::exchange(is_first, false)) text += ',';
    if (json::is_utf8(name)) {
      json::append_escaped(text += '"', name);
      text += '"';
    } else {
      text += dump_with_replacements(name);
    }
    add_json(member, text += ':');
  }
  value.clear();
  text += '}';
}

void ResponseBody::add_string(Encoding encoding, std::string bytes, std::string& text) {
  const bool is_quoted = encoding != Encoding::kNone;
  if (is_quoted) text += '"';
  if (bytes.size() <= kShortStringBytes) {
    append_encoded(encoding, bytes, text);
  } else {
    add(Encoding::kNone, std::exchange(text, {}));
    add(encoding, std::move(bytes));
  }
  if (is_quoted) text += '"';
}

void ResponseBody::append_encoded(Encoding encoding, std::string_view bytes, std::string& out) {
  if (encoding == Encoding::kEscaped) return json::append_escaped(out, bytes);
  if (encoding == Encoding::kBase64) return append_base64(out, bytes);
  out += bytes;
}

bool ResponseBody::append_some(const Part& part, std::string& piece) {
  if (part.encoding == Encoding::kResult) {
    if (!encoder_) encoder_.emplace(part.bytes);
    encoder_->write(piece, kPieceBytes);
    return encoder_->is_done();
  }
  const size_t slice_bytes = part.encoding == Encoding::kNone ? kPieceBytes : kSliceBytes;
  const std::string_view slice = std::string_view(part.bytes).substr(taken_bytes_, slice_bytes);
  append_encoded(part.encoding, slice, piece);
  taken_bytes_ += slice.size();
  return taken_bytes_ == part.bytes.size();
}

void ResponseBody::append_piece(std::string& piece) {
  if (size_ <= kPieceBytes) piece.reserve(piece.size() + size_);
  while (has_piece() && piece.size() < kPieceBytes) {
    Part& part = parts_[next_part_];
    if (!append_some(part, piece)) continue;
    taken_bytes_ = 0;
    encoder_.reset();
    memory_bytes_ -= part.bytes.size();
    std::string().swap(part.bytes);
    ++next_part_;
  }
}

}  // namespace capstan::http
