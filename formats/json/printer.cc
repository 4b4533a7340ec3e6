#include "formats/json/printer.h"

#include "base/number_text.h"
#include "formats/json/strings.h"

namespace capstan::json {

void Printer::raw(std::string_view bytes) {
  overflowed_ |= bytes.size() > max_bytes_ - text_.size();
  if (overflowed_ || bytes.empty()) return;
  if (const size_t size = text_.size() + bytes.size(); size > text_.capacity() && on_growth_) [[unlikely]]
    on_growth_(std::max(size, 2 * text_.capacity()));
  bytes.size() == 1 ? text_ += bytes[0] : text_ += bytes;
}

void Printer::quoted(std::string_view bytes) {
  constexpr size_t kEscapedAtOnce = 4096;  // the whole text could be far above the limit
  raw("\"");
  if (escaped_size(bytes) == bytes.size()) {
    raw(bytes);
  } else {
    for (size_t at = 0; at < bytes.size() && !overflowed_; at += kEscapedAtOnce)
      raw(escaped(bytes.substr(at, kEscapedAtOnce)));
  }
  raw("\"");
}

void Printer::break_line() {
  raw(format_.newline);
  for (unsigned i = 0; !format_.indent.empty() && !overflowed_ && i < depth_; ++i) raw(format_.indent);
}

void Printer::open(std::string_view bracket) {
  raw(bracket);
  ++depth_;
  has_children_ = false;
}

void Printer::element() {
  if (std::exchange(has_children_, true)) raw(",");
  break_line();
}

void Printer::member(std::string_view name) {
  element();
  quoted(name);
  raw(":");
  raw(format_.space);
}

void Printer::close(std::string_view bracket) {
  --depth_;
  if (std::exchange(has_children_, true)) break_line();
  raw(bracket);
}

void Printer::scalar(const Value& value) {
  if (value.is<std::string>()) return quoted(*value.as<std::string>());
  if (value.is<bool>()) return raw(*value.as<bool>() ? "true" : "false");
  if (value.is<uint64_t>()) return raw(std::to_string(*value.as<uint64_t>()));
  if (value.is_null()) return raw("null");
  std::string number;
  if (value.is<int64_t>()) append_integer(number, *value.as<int64_t>());
  if (value.is<double>()) append_json_number(number, *value.as<double>());
  raw(number);
}

void Printer::value(const Value& value) {
  if (overflowed_) return;
  const Object* const object = value.as<Object>();
  if (object == nullptr && !value.is<Array>()) return scalar(value);
  open(object != nullptr ? "{" : "[");
  for (size_t i = 0; i < value.child_count() && !overflowed_; ++i) {
    object != nullptr ? member((*object)[i].name) : element();
    this->value(value.child(i));
  }
  close(object != nullptr ? "}" : "]");
}

std::string escaped(std::string_view bytes) {
  std::string text;
  append_escaped(text, bytes);
  return text;
}

Result<std::string> print(const Value& value) {
  Printer printer(kMaxBytes);
  printer.value(value);
  if (printer.overflowed()) return invalid(kTooLarge);
  return std::move(printer.text());
}

}  // namespace capstan::json
