// The checksum of RDB files, and the trailer of DUMP payloads: a version and that checksum.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "formats/rdb/format.h"

namespace capstan::rdb {

// CRC-64 with the Jones polynomial, reflected. `crc` is that of the preceding bytes.
uint64_t crc64(std::string_view bytes, uint64_t crc = 0);

// The trailer of a payload whose other bytes have that checksum.
std::string trailer_after(uint64_t checksum, Type type);
void append_trailer(std::string& payload);

struct Payload {
  std::string_view body;
  unsigned version = 0;
  std::string_view checked;  // the bytes that the checksum is of
  uint64_t checksum = 0;     // as the trailer gives it

  // Redis 8.10 omits the checksum from the RESTORE that replicates HIMPORT.
  bool accepts(uint64_t computed) const { return checksum == computed || (checksum == 0 && has_templates(version)); }
};
// Returns nullopt if the payload is too short. The caller verifies the checksum.
std::optional<Payload> split_trailer(std::string_view payload);
// Returns nullopt if the payload is too short or the checksum wrong.
std::optional<Payload> check_trailer(std::string_view payload);

}  // namespace capstan::rdb
