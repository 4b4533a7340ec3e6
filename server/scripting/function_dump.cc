#include "server/scripting/function_dump.h"

#include <array>

#include "server/scripting/binary_integers.h"
#include "server/scripting/script_source.h"

extern "C" {
#include <lzf.h>
}

namespace capstan::scripting {
namespace {

// Each library is an opcode and an RDB string. The version (2 bytes) and a checksum (8 bytes) follow the last one.
constexpr char kLibraryOpcode = '\xf5';
constexpr char kCompressedString = '\xc3';
constexpr uint8_t kLength14Bits = 0x40;
constexpr uint8_t kLength32Bits = 0x80;
constexpr uint64_t kRdbVersion = 10;

// CRC-64 with the Jones polynomial, reflected.
uint64_t dump_checksum(std::string_view bytes) {
  static constexpr auto kTable = [] {
    std::array<uint64_t, 256> table{};
    for (size_t i = 0; i < table.size(); ++i) {
      table[i] = i;
      for (int bit = 0; bit < 8; ++bit) table[i] = table[i] >> 1 ^ (table[i] & 1) * 0x95ac9329ac4bc9b5;
    }
    return table;
  }();
  uint64_t crc = 0;
  for (const char byte : bytes) crc = kTable[static_cast<uint8_t>(crc ^ byte)] ^ crc >> 8;
  return crc;
}

class DumpReader {
 public:
  DumpReader(std::string_view bytes, size_t budget) : rest_(bytes), budget_(budget) {}
  bool ok() const { return ok_; }
  bool at_end() const { return rest_.empty(); }

  std::string take_library() {
    ok_ = take(1).starts_with(kLibraryOpcode);
    if (!rest_.starts_with(kCompressedString)) return std::string(take(take_length()));
    take(1);
    const size_t compressed_size = take_length();
    const size_t size = take_length();
    const std::string_view compressed = take(compressed_size);
    ok_ &= !compressed.empty() && size <= budget_;
    if (!ok_) return {};
    budget_ -= size;
    std::string source(size, '\0');
    ok_ = lzf_decompress(compressed.data(), compressed.size(), source.data(), size) == size;
    return source;
  }

 private:
  std::string_view take(size_t size) {
    ok_ &= size <= rest_.size();
    const std::string_view bytes = rest_.substr(0, size);
    rest_.remove_prefix(bytes.size());
    return bytes;
  }

  size_t take_length() {
    const uint64_t first = read_unsigned(take(1), ByteOrder::kBig);
    if (first < kLength14Bits) return first;
    if (first < kLength32Bits) return (first - kLength14Bits) << 8 | read_unsigned(take(1), ByteOrder::kBig);
    ok_ &= first == kLength32Bits;
    return read_unsigned(take(4), ByteOrder::kBig);
  }

  std::string_view rest_;
  size_t budget_;  // of decompressed bytes
  bool ok_ = true;
};

}  // namespace

std::string encode_function_dump(std::span<const std::string> sources) {
  std::string out;
  for (const std::string& source : sources) {
    out += {kLibraryOpcode, static_cast<char>(kLength32Bits)};
    append_integer(out, source.size(), 4, ByteOrder::kBig);
    out += source;
  }
  append_integer(out, kRdbVersion, 2, ByteOrder::kLittle);
  append_integer(out, dump_checksum(out), 8, ByteOrder::kLittle);
  return out;
}

Result<std::vector<std::string>> decode_function_dump(std::string_view payload, size_t max_source_bytes) {
  const size_t size = payload.size();
  if (size < 10 || read_unsigned(payload.substr(size - 10, 2), ByteOrder::kLittle) > kRdbVersion ||
      read_unsigned(payload.substr(size - 8), ByteOrder::kLittle) != dump_checksum(payload.substr(0, size - 8))) {
    return script_error("DUMP payload version or checksum are wrong");
  }
  std::vector<std::string> sources;
  for (DumpReader reader(payload.substr(0, size - 10), max_source_bytes); !reader.at_end();) {
    sources.push_back(reader.take_library());
    if (!reader.ok()) return script_error("the payload is not a valid dump of functions");
    if (const Result<std::string> name = parse_library_name(sources.back()); !name) return name.error();
  }
  return sources;
}

}  // namespace capstan::scripting
