#include "formats/json/strings.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <cstring>

namespace capstan::json {
namespace {

// Every x86-64 and arm64 processor has vectors of this size. A comparison sets all bits of each byte for which it
// holds.
using ByteBlock = uint8_t __attribute__((vector_size(16)));
constexpr size_t kByteBlock = sizeof(ByteBlock);

ByteBlock load_block(const char* bytes) {
  ByteBlock block;
  std::memcpy(&block, bytes, kByteBlock);
  return block;
}

auto halves_of(auto block) { return std::bit_cast<std::array<uint64_t, 2>>(block); }

bool has_mark(auto marks) { return (halves_of(marks)[0] | halves_of(marks)[1]) != 0; }

auto escape_marks(ByteBlock block) { return (block < 0x20) | (block == '"') | (block == '\\'); }

// A character has at most four bytes, so the three bytes before each byte decide whether it may stand there.
constexpr size_t kUtf8Context = 3;

inline bool has_utf8_error(const char* block) {
  const ByteBlock byte = load_block(block), third = load_block(block - kUtf8Context);
  if (!has_mark((byte | third) & 0x80)) return false;
  const ByteBlock first = load_block(block - 1), second = load_block(block - 2);
  const auto misplaced = ((byte & 0xc0) == 0x80) ^ ((first >= 0xc0) | (second >= 0xe0) | (third >= 0xf0));
  const auto overlong =
      ((byte & 0xfe) == 0xc0) | ((first == 0xe0) & (byte <= 0x9f)) | ((first == 0xf0) & (byte <= 0x8f));
  const auto surrogate = (first == 0xed) & (byte >= 0xa0);
  const auto too_high = (byte >= 0xf5) | ((first == 0xf4) & (byte >= 0x90));
  return has_mark(misplaced | overlong | surrogate | too_high);
}

// For the first and the last block, which get zeros in place of the bytes outside the text.
bool has_utf8_error_at_edge(std::string_view text, size_t at) {
  std::array<char, kUtf8Context + kByteBlock> padded{};
  const size_t before = std::min(at, kUtf8Context);
  std::ranges::copy(text.substr(at - before, before + kByteBlock), padded.data() + kUtf8Context - before);
  return has_utf8_error(padded.data() + kUtf8Context);
}

constexpr std::string_view kShortEscaped = "\"\\\b\f\n\r\t", kShortEscapeLetters = "\"\\bfnrt";

// One word, so that a byte is written without a branch.
struct ByteText {
  std::array<char, 7> text;
  uint8_t size;
};

constexpr std::array<ByteText, 256> kByteTexts = [] {
  std::array<ByteText, 256> texts{};
  for (size_t i = 0; i < texts.size(); ++i) {
    const auto byte = static_cast<char>(i);
    if (!needs_escape(byte)) {
      texts[i] = {{byte}, 1};
    } else if (const size_t letter = kShortEscaped.find(byte); letter != std::string_view::npos) {
      texts[i] = {{'\\', kShortEscapeLetters[letter]}, 2};
    } else {
      texts[i] = {{'\\', 'u', '0', '0', "01"[i / 16], "0123456789abcdef"[i % 16]}, 6};
    }
  }
  return texts;
}();

const ByteText& text_of_byte(char byte) { return kByteTexts[static_cast<uint8_t>(byte)]; }

// `out` has room for exactly the escaped text.
void write_escaped(std::string_view bytes, char* out) {
  // The bytes behind a block leave room for the unused part of its last word.
  for (; bytes.size() >= kByteBlock + sizeof(ByteText); bytes.remove_prefix(kByteBlock)) {
    if (!has_mark(escape_marks(load_block(bytes.data())))) {
      out = std::copy_n(bytes.data(), kByteBlock, out);
      continue;
    }
    for (size_t i = 0; i < kByteBlock; ++i) {
      const ByteText text = text_of_byte(bytes[i]);
      std::memcpy(out, &text, sizeof text);
      out += text.size;
    }
  }
  for (const char byte : bytes) out = std::copy_n(text_of_byte(byte).text.data(), text_of_byte(byte).size, out);
}

}  // namespace

bool is_utf8(std::string_view text) {
  size_t at = 0;
  while (text.size() - at >= kByteBlock && !has_mark(load_block(text.data() + at) & 0x80)) at += kByteBlock;
  text.remove_prefix(at);
  if (text.size() < kByteBlock && std::ranges::all_of(text, [](char byte) { return (byte & 0x80) == 0; })) return true;
  // The last block has at least one zero, which exposes an unfinished character.
  for (at = 0; at <= text.size(); at += kByteBlock) {
    const bool is_edge = at == 0 || text.size() - at < kByteBlock;
    if (is_edge ? has_utf8_error_at_edge(text, at) : has_utf8_error(text.data() + at)) return false;
  }
  return true;
}

size_t escaped_size(std::string_view bytes) {
  size_t size = 0;
  for (; bytes.size() >= kByteBlock; bytes.remove_prefix(kByteBlock)) {
    const ByteBlock block = load_block(bytes.data());
    const auto escaped = escape_marks(block);
    size += kByteBlock;
    if (!has_mark(escaped)) continue;
    const auto has_letter = (block >= 0x20) | ((block >= '\b') & (block <= '\r') & (block != '\v'));
    const auto [low, high] = halves_of(escaped & ((~has_letter & 4) | 1));
    size += (low + high) * 0x0101010101010101 >> 56;  // the sum of all bytes
  }
  for (const char byte : bytes) size += text_of_byte(byte).size;
  return size;
}

void append_escaped(std::string& out, std::string_view bytes) {
  const size_t before = out.size(), size = escaped_size(bytes);
  if (size == bytes.size()) return void(out += bytes);
  out.resize_and_overwrite(before + size, [&](char* text, size_t) {
    write_escaped(bytes, text + before);
    return before + size;
  });
}

}  // namespace capstan::json
