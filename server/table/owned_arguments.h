// A command's words, copied out of the buffer they were parsed from: for commands that wait (MULTI's queue, parked
// ones). One allocation holds the views, and then the bytes.
#pragma once

#include <cstring>
#include <memory>
#include <span>
#include <string_view>

namespace capstan {

class OwnedArguments {
 public:
  OwnedArguments() = default;
  explicit OwnedArguments(std::span<const std::string_view> words) : count_(words.size()) {
    for (const std::string_view word : words) bytes_ += word.size();
    storage_ = std::make_unique_for_overwrite<char[]>(words.size_bytes() + bytes_);
    std::string_view* view = views();
    char* to = storage_.get() + words.size_bytes();
    for (const std::string_view word : words) {
      if (!word.empty()) std::memcpy(to, word.data(), word.size());
      std::construct_at(view++, to, word.size());
      to += word.size();
    }
  }

  // Valid as long as this object, also after it was moved.
  std::span<const std::string_view> words() const { return {views(), storage_ ? count_ : 0}; }
  size_t bytes() const { return bytes_; }

 private:
  std::string_view* views() const { return reinterpret_cast<std::string_view*>(storage_.get()); }

  size_t count_ = 0;
  size_t bytes_ = 0;
  std::unique_ptr<char[]> storage_;
};

}  // namespace capstan
