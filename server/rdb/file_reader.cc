#include <charconv>

#include "server/rdb/reader.h"

namespace capstan::rdb {
namespace {

unsigned read_header(Input& in) {
  std::string_view header = in.raw(9);
  require(header.starts_with("REDIS") || header.starts_with("VALKEY"), "not an RDB file");
  header.remove_prefix(header.starts_with("REDIS") ? 5 : 6);
  unsigned version = 0;
  const char* const end = header.data() + header.size();
  require(std::from_chars(header.data(), end, version).ptr == end, "not an RDB file");
  if (!is_known_version(version)) throw FormatError("unknown RDB version " + std::to_string(version));
  return version;
}

// Reads what follows an opcode. Some opcodes describe the next key.
void read_metadata(Input& in, Opcode opcode, Key& next, FileVisitor& visitor) {
  switch (opcode) {
    case Opcode::kSlotInfo:
      return in.skip_lengths(3);
    case Opcode::kResizeDatabase:
      return in.skip_lengths(2);
    case Opcode::kIdle:
      return in.skip_lengths(1);
    case Opcode::kFrequency:
      in.byte();
      return;
    case Opcode::kFunction:
      return visitor.on_function_library(in.string());
    case Opcode::kModuleAux:
      return skip_module_data(in, visitor);
    case Opcode::kAux: {
      const std::string name(in.string());
      return visitor.on_aux_field(name, in.string());
    }
    case Opcode::kExpiryMs:
      next.expire_at_ms = in.int64();
      return;
    case Opcode::kExpirySeconds:
      next.expire_at_ms = signed_integer(in.raw(4)) * 1000;
      return;
    case Opcode::kSelectDatabase:
      next.database = in.length();
      return;
    default:
      throw FormatError("unknown opcode " + std::to_string(static_cast<int>(opcode)));
  }
}

void read_file_end(Input& in, unsigned version) {
  constexpr unsigned kFirstVersionWithChecksum = 5;
  if (version >= kFirstVersionWithChecksum) {
    const uint64_t computed = in.checksum();
    const auto stored = static_cast<uint64_t>(in.int64());
    require(stored == computed || stored == 0, "wrong checksum");  // 0 with `rdbchecksum no`
  }
  require(in.at_end(), "more data follows the snapshot, as in an append-only file");
}

}  // namespace

void read_file(Input& in, FileVisitor& visitor) {
  constexpr uint8_t kLowestOpcode = 0xf0;
  Key key;
  bool in_value = false;
  try {
    const unsigned version = read_header(in);
    for (uint8_t code = in.byte(); Opcode{code} != Opcode::kEnd; code = in.byte()) {
      if (code >= kLowestOpcode) {
        read_metadata(in, Opcode{code}, key, visitor);
        continue;
      }
      key.type = Type{code};
      key.name = in.string();
      in_value = true;
      visitor.on_key(key);
      read_value(in, key.type, version, visitor).finish();
      visitor.on_key_end();
      in_value = false;
      key.expire_at_ms.reset();
    }
    read_file_end(in, version);
  } catch (const FormatError& error) {
    throw FormatError("cannot read the RDB data at byte " + std::to_string(in.offset()) + ": " + error.what() +
                      (in_value ? ", in the key " + key.name.substr(0, 100) : ""));
  }
}

}  // namespace capstan::rdb
