// A command's words, copied out of the buffer they were parsed from: for commands that wait (MULTI's queue, parked
// ones). One allocation holds a header, the views, and then the bytes. It never changes, so a transaction's task, its
// calls and its branches can share it, also across threads.
#pragma once

#include <atomic>
#include <cstdint>
#include <cstring>
#include <functional>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

namespace capstan {

class OwnedArguments {
 public:
  OwnedArguments() = default;
  explicit OwnedArguments(std::span<const std::string_view> words) {
    size_t bytes = 0;
    for (const std::string_view word : words) bytes += word.size();
    char* to = allocate(words, bytes, bytes);
    std::string_view* view = header_->views();
    for (const std::string_view word : words) std::construct_at(view++, copy_word(word, to));
  }
  OwnedArguments(OwnedArguments&& other) noexcept : header_(std::exchange(other.header_, nullptr)) {}
  OwnedArguments& operator=(OwnedArguments&& other) noexcept {
    release(std::exchange(header_, std::exchange(other.header_, nullptr)));
    return *this;
  }
  ~OwnedArguments() { release(header_); }

  // Valid as long as this object, also after it was moved.
  std::span<const std::string_view> words() const {
    return header_ != nullptr ? std::span(header_->views(), header_->count) : std::span<std::string_view>();
  }
  size_t bytes() const { return header_ != nullptr ? header_->bytes : 0; }

  // Returns another owner of the same words.
  OwnedArguments share() const {
    OwnedArguments other;
    other.header_ = header_;
    if (header_ != nullptr) header_->owners.fetch_add(1, std::memory_order_relaxed);
    return other;
  }
  // Returns an owner of `words`. It copies only those whose bytes do not belong to this object.
  OwnedArguments share(std::span<const std::string_view> words) const;
  // The memory that no other owner keeps alive.
  size_t unshared_bytes() const {
    if (header_ == nullptr || header_->owners.load(std::memory_order_relaxed) > 1) return 0;
    return sizeof(Header) + words().size_bytes() + (header_->source == nullptr ? bytes() : 0);
  }

 private:
  struct Header {
    std::string_view* views() { return reinterpret_cast<std::string_view*>(this + 1); }

    std::atomic<uint32_t> owners;
    uint32_t count;
    size_t bytes;
    Header* source;  // holds some of the bytes, and has this header as an owner; nullptr: all bytes are here
  };

  // Returns the room for `copied_bytes`.
  char* allocate(std::span<const std::string_view> words, size_t bytes, size_t copied_bytes) {
    void* const storage = ::operator new(sizeof(Header) + words.size_bytes() + copied_bytes);
    header_ = new (storage) Header{1, static_cast<uint32_t>(words.size()), bytes, nullptr};
    return reinterpret_cast<char*>(header_->views() + words.size());
  }
  static std::string_view copy_word(std::string_view word, char*& to) {
    if (!word.empty()) std::memcpy(to, word.data(), word.size());
    return {std::exchange(to, to + word.size()), word.size()};
  }
  // The only owner needs no atomic write.
  static void release(Header* header) {
    while (header != nullptr && (header->owners.load(std::memory_order_acquire) == 1 ||
                                 header->owners.fetch_sub(1, std::memory_order_acq_rel) == 1)) {
      ::operator delete(std::exchange(header, header->source));
    }
  }
  bool holds(std::string_view word) const {
    const char* const begin = reinterpret_cast<const char*>(header_->views() + header_->count);
    return !std::less<>()(word.data(), begin) && std::less<>()(word.data(), begin + header_->bytes);
  }

  Header* header_ = nullptr;
};

inline OwnedArguments OwnedArguments::share(std::span<const std::string_view> words) const {
  if (header_ == nullptr || header_->source != nullptr) return OwnedArguments(words);
  if (words.data() == header_->views() && words.size() == header_->count) return share();
  size_t bytes = 0;
  size_t copied_bytes = 0;
  for (const std::string_view word : words) {
    bytes += word.size();
    copied_bytes += holds(word) ? 0 : word.size();
  }
  OwnedArguments other;
  char* to = other.allocate(words, bytes, copied_bytes);
  std::string_view* view = other.header_->views();
  for (const std::string_view word : words) std::construct_at(view++, holds(word) ? word : copy_word(word, to));
  header_->owners.fetch_add(1, std::memory_order_relaxed);
  other.header_->source = header_;
  return other;
}

}  // namespace capstan
