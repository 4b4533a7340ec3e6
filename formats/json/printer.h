// Writes JSON text.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "formats/json/value.h"

namespace capstan::json {

// The options of JSON.GET. Without them, the text is canonical and compact.
struct Format {
  std::string_view indent;
  std::string_view newline;
  std::string_view space;

  bool is_compact() const { return indent.empty() && newline.empty() && space.empty(); }
};

// Stops writing when the text would exceed `max_bytes`.
class Printer {
 public:
  explicit Printer(size_t max_bytes, Format format = {}) : max_bytes_(max_bytes), format_(format) {}

  void value(const Value& value);
  // For a container that is no Value: open() it, begin each child with element() or member(), and close() it.
  void open(std::string_view bracket);
  void element();
  void member(std::string_view name);
  void close(std::string_view bracket);
  void raw(std::string_view bytes);
  // `hook` gets the size of each allocation before the text moves there. It may throw, or be empty.
  void on_growth(std::function<void(size_t)> hook) { on_growth_ = std::move(hook); }

  bool is_compact() const { return format_.is_compact(); }
  bool overflowed() const { return overflowed_; }
  std::string& text() { return text_; }

 private:
  void scalar(const Value& value);
  void quoted(std::string_view bytes);
  void break_line();

  size_t max_bytes_;
  Format format_;
  std::string text_;
  std::function<void(size_t)> on_growth_;
  unsigned depth_ = 0;
  bool has_children_ = false;  // of the innermost open container
  bool overflowed_ = false;
};

// Returns the text of a string, without its quotes.
std::string escaped(std::string_view bytes);
// Fails if the text exceeds kMaxBytes.
Result<std::string> print(const Value& value);

}  // namespace capstan::json
