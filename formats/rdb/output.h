// Appends the parts of RDB version kWrittenVersion to a string, without compression.
#pragma once

#include <bit>

#include "base/bytes.h"
#include "formats/rdb/format.h"

namespace capstan::rdb {

class Output {
 public:
  explicit Output(std::string& bytes) : out_(bytes) {}

  size_t size() { return out_.out().size(); }
  void raw(std::string_view bytes) { out_.raw(bytes); }
  void type(Type value) { out_.u8(static_cast<uint8_t>(value)); }
  void opcode(Opcode value) { out_.u8(static_cast<uint8_t>(value)); }
  void int64(int64_t value) { out_.u64(static_cast<uint64_t>(value)); }
  void length(uint64_t value) {
    if (value < kLength14Bits) {
      out_.u8(value);
    } else if (value < 1u << 14) {
      out_.u16(std::byteswap<uint16_t>(kLength14Bits << 8 | value));
    } else if (value <= UINT32_MAX) {
      out_.u8(kLength32Bits);
      out_.u32(std::byteswap<uint32_t>(value));
    } else {
      out_.u8(kLength64Bits);
      out_.u64_be(value);
    }
  }
  void string(std::string_view value) {
    length(value.size());
    raw(value);
  }
  void id(EntryId value) {
    length(value.ms);
    length(value.sequence);
  }
  void raw_id(EntryId value) {
    out_.u64_be(value.ms);
    out_.u64_be(value.sequence);
  }

  void module_header(uint64_t id) {
    type(Type::kModule);
    length(id);
  }
  void module_text(std::string_view value) {
    length(static_cast<uint64_t>(ModuleTag::kText));
    string(value);
  }
  void module_end() { length(static_cast<uint64_t>(ModuleTag::kLast)); }

  void file_header() { raw("REDIS00" + std::to_string(kWrittenVersion)); }
  // A key of a file. `value` begins with its type, as in a DUMP payload. A negative time means no expiry.
  void key(std::string_view name, int64_t expire_at_ms, std::string_view value) {
    if (expire_at_ms >= 0) {
      opcode(Opcode::kExpiryMs);
      int64(expire_at_ms);
    }
    raw(value.substr(0, 1));
    string(name);
    raw(value.substr(1));
  }

 private:
  Encoder out_;
};

}  // namespace capstan::rdb
