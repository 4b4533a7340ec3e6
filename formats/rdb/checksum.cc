#include "formats/rdb/checksum.h"

#include <array>

#include "base/bytes.h"
#include "formats/rdb/format.h"

namespace capstan::rdb {
namespace {

// Slicing-by-8: table k has the CRC of a byte followed by k zero bytes.
constexpr auto kCrcTables = [] {
  std::array<std::array<uint64_t, 256>, 8> tables{};
  for (size_t byte = 0; byte < 256; ++byte) {
    uint64_t crc = byte;
    for (auto& table : tables) {
      for (int bit = 0; bit < 8; ++bit) crc = crc >> 1 ^ (crc & 1) * 0x95ac9329ac4bc9b5;
      table[byte] = crc;
    }
  }
  return tables;
}();

}  // namespace

uint64_t crc64(std::string_view bytes, uint64_t crc) {
  for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
    const uint64_t word = crc ^ load_le<uint64_t>(bytes.data());
    crc = 0;
#pragma GCC unroll 8
    for (size_t i = 0; i < 8; ++i) crc ^= kCrcTables[7 - i][word >> 8 * i & 0xff];
  }
  for (const char byte : bytes) crc = kCrcTables[0][static_cast<uint8_t>(crc ^ byte)] ^ crc >> 8;
  return crc;
}

std::string trailer_after(uint64_t checksum, Type type) {
  std::string trailer;
  Encoder(trailer).u16(written_version(type));
  Encoder(trailer).u64(crc64(trailer, checksum));
  return trailer;
}

void append_trailer(std::string& payload) { payload += trailer_after(crc64(payload), Type{Decoder(payload).u8()}); }

std::optional<Payload> split_trailer(std::string_view payload) {
  constexpr size_t kTrailerBytes = 10;
  if (payload.size() < kTrailerBytes) return std::nullopt;
  Decoder in(payload);
  return Payload{in.raw(payload.size() - kTrailerBytes), in.u16(), payload.substr(0, payload.size() - 8), in.u64()};
}

std::optional<Payload> check_trailer(std::string_view payload) {
  const std::optional<Payload> parts = split_trailer(payload);
  return parts && parts->accepts(crc64(parts->checked)) ? parts : std::nullopt;
}

}  // namespace capstan::rdb
