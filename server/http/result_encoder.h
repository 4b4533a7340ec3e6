// Writes a RESP3 reply as JSON text (docs/reference/http.md, "Results"). The text can be six times as long as the
// reply, so it is produced piece by piece, and without a tree.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::http {

class ResultEncoder {
 public:
  // The reply is complete, and outlives the encoder.
  explicit ResultEncoder(std::string_view reply);
  // Returns the length of the whole text, without keeping it.
  static uint64_t text_size(std::string_view reply);

  bool is_done() const { return frames_.empty(); }
  // Appends text until it ends, or until `out` has more than `size` bytes.
  void write(std::string& out, size_t size);

 private:
  enum class Kind : uint8_t { kValues, kPairs, kMembers, kEscaped, kBase64 };
  struct Member {
    std::string_view name;
    std::string_view value;  // in RESP
  };
  // An array, a map or a string whose text has begun.
  struct Frame {
    Kind kind = Kind::kValues;
    size_t count = 0;  // of values, of pairs, of names and values, or of bytes
    size_t next = 0;
    std::string_view ending;
    std::string_view bytes;  // the string, or the rest of the reply behind the members
    std::vector<Member> members;

    bool is_string() const { return kind == Kind::kEscaped || kind == Kind::kBase64; }
  };

  void step(std::string& out);
  void begin_value(std::string& out);
  void begin_string(std::string_view bytes, std::string& out);
  void begin_array(size_t size, std::string& out);
  void begin_map(size_t size, std::string& out);
  // Returns them sorted by name. Takes nothing if the map cannot be an object.
  std::optional<std::vector<Member>> take_plain_members(size_t size);

  std::string_view rest_;
  std::vector<Frame> frames_;  // the innermost is the last
};

}  // namespace capstan::http
