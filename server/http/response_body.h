// The body of a response. Escapes make JSON up to six times as long as its strings, so long strings are kept as they
// are, and encoded piece by piece while the client reads.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "server/http/result_encoder.h"

namespace capstan::http {

class ResponseBody {
 public:
  ResponseBody() = default;
  explicit ResponseBody(std::string bytes) { add(Encoding::kNone, std::move(bytes)); }
  // One line of JSON. The value may contain json_text(), base64_string() and defer_result() of reply_json.h.
  static ResponseBody of_json(nlohmann::json value);
  // The items of a JSON array with commas between them, after `before` and followed by `after`.
  static ResponseBody of_items(std::string before, nlohmann::json items, std::string_view after);

  // Of the whole encoded body.
  uint64_t size() const { return size_; }
  size_t memory_bytes() const { return memory_bytes_; }
  bool has_piece() const { return next_part_ < parts_.size(); }
  // Appends the next bytes of the body to a short text, and frees the parts that are finished.
  void append_piece(std::string& piece);

 private:
  enum class Encoding : uint8_t { kNone, kEscaped, kBase64, kResult };
  struct Part {
    Encoding encoding;
    std::string bytes;
  };

  void add(Encoding encoding, std::string bytes);
  // `text` collects the short values that precede the next long one.
  void add_json(nlohmann::json& value, std::string& text);
  void add_string(Encoding encoding, std::string bytes, std::string& text);
  static void append_encoded(Encoding encoding, std::string_view bytes, std::string& out);
  // Returns true if the part is finished.
  bool append_some(const Part& part, std::string& piece);

  std::vector<Part> parts_;
  size_t next_part_ = 0;
  size_t taken_bytes_ = 0;                // of that part
  std::optional<ResultEncoder> encoder_;  // of that part
  uint64_t size_ = 0;
  size_t memory_bytes_ = 0;
};

}  // namespace capstan::http
