// Holds one key of an RDB export in a temporary file, until all its pieces have been read from one version of the key.
#pragma once

#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace capstan {

// The functions that return bool return false if the file cannot be created or written.
class KeySpool {
 public:
  explicit KeySpool(const std::string& directory);

  // Appends bytes of the RDB file.
  [[nodiscard]] bool append(std::string_view bytes);

  // --- instead, for a JSON document
  // Takes a piece of dump_document_members().
  [[nodiscard]] bool add_members(std::string_view piece);
  // Puts the members in their order, and encloses them in an RDB key. Precondition: !is_empty().
  [[nodiscard]] bool finish_document(std::string_view key, int64_t expire_at_ms);

  bool is_empty() const { return size_ == 0; }
  // Returns up to so many of the next bytes, and none at the end. Returns nullopt after an I/O error.
  std::optional<std::string> read(size_t max_bytes);

 private:
  struct Range {
    uint64_t offset = 0;
    uint64_t bytes = 0;
  };
  struct Member {
    uint64_t position = 0;
    std::string name;
    Range text;  // with the comma before it
  };

  std::optional<Range> write(std::string_view bytes);

  std::unique_ptr<FILE, int (*)(FILE*)> file_{nullptr, std::fclose};
  uint64_t size_ = 0;
  std::vector<Member> members_;
  std::vector<Range> output_;
  size_t next_output_ = 0;
};

}  // namespace capstan
