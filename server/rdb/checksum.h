// The checksum of RDB files, and the trailer of DUMP payloads: a version and that checksum.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace capstan::rdb {

// CRC-64 with the Jones polynomial, reflected. `crc` is that of the preceding bytes.
uint64_t crc64(std::string_view bytes, uint64_t crc = 0);

void append_trailer(std::string& payload);

struct Payload {
  std::string_view body;
  unsigned version = 0;
};
// Returns nullopt if the version is unknown or the checksum wrong.
std::optional<Payload> check_trailer(std::string_view payload);

}  // namespace capstan::rdb
