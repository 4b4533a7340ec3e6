#include <bitset>
#include <charconv>

#include "base/slot.h"
#include "formats/rdb/checksum.h"
#include "formats/rdb/hash_templates.h"
#include "formats/rdb/reader.h"

namespace capstan::rdb {
namespace {

[[noreturn]] void refuse_header(std::string_view header) {
  constexpr std::pair<std::string_view, const char*> kContainers[] = {
      {"\x1f\x8b", "gzip"}, {"\x28\xb5\x2f\xfd", "zstd"}, {"\xfd\x37zXZ", "xz"},
      {"BZh", "bzip2"},     {"\x04\x22\x4d\x18", "LZ4"},  {"PK\3\4", "ZIP"}};
  for (const auto& [magic, name] : kContainers) {
    if (header.starts_with(magic)) throw FormatError(std::string("not an RDB file: unpack this ") + name + " data");
  }
  require(!header.starts_with("VCS"), "Valkey has compressed the whole file: save it with `rdbcompression yes`");
  throw FormatError("not an RDB file");
}

unsigned read_header(Input& in) {
  std::string_view header = in.raw(9);
  if (!header.starts_with("REDIS") && !header.starts_with("VALKEY")) refuse_header(header);
  const bool is_redis = header.starts_with("REDIS");
  header.remove_prefix(is_redis ? 5 : 6);
  unsigned version = 0;
  const char* const end = header.data() + header.size();
  require(std::from_chars(header.data(), end, version).ptr == end, "not an RDB file");
  return is_redis && version > kNewestValkeyVersion ? kNewestRedisVersion : version;
}

// Returns false if a module has marked its part as one that may not be ignored.
bool skip_key_metadata(Input& in) {
  constexpr uint8_t kMayIgnore = 1;
  bool ignorable = true;
  for (uint64_t left = in.length(); left > 0; --left) {
    ignorable &= (in.raw(4)[0] & kMayIgnore) != 0;  // flags, version and name, in little-endian order
    skip_module_fields(in);
  }
  return ignorable;
}

void read_slot_import(Input& in, std::bitset<kSlots>& slots) {
  in.string();  // the name of the job
  for (uint64_t left = in.length(); left > 0; --left) {
    const uint64_t first = in.length();
    const uint64_t last = in.length();
    require(first <= last && last < kSlots, "invalid slot range");
    for (uint64_t slot = first; slot <= last; ++slot) slots.set(slot);
  }
}

struct ErrorReply : FormatError {
  using FormatError::FormatError;
};

// Capstan ends a snapshot that it cannot complete with an error reply.
[[noreturn]] void report_error_reply(Input& in) {
  constexpr size_t kMaxLineBytes = 4096;
  std::string line;
  while (!line.ends_with("\r\n") && line.size() < kMaxLineBytes && !in.at_end()) line += in.raw(1);
  require(line.ends_with("\r\n"), "unknown opcode or value type 45");
  line.resize(line.size() - 2);
  throw ErrorReply("the server ended the snapshot with an error: " + line);
}

// The error of an unknown type names the key if it can. Only a short name is read, because the type may be an opcode.
[[noreturn]] void refuse_type(Input& in, uint8_t code) {
  std::string problem = "unknown opcode or value type " + std::to_string(code);
  try {
    if (const uint8_t size = in.byte(); size < kLength14Bits) problem += ", in the key " + std::string(in.raw(size));
  } catch (const FormatError&) {
    problem += ", before the end of the data";
  }
  throw FormatError(problem);
}

void read_key(Input& in, Key& key, bool loses_metadata, const HashTemplates& templates, FileVisitor& visitor) {
  key.module = key.type == Type::kModule ? in.length() : 0;
  visitor.on_key(key);
  if (loses_metadata) visitor.on_unsupported("key metadata of modules");
  if (key.type == Type::kModule) {
    read_module_fields(in, key.module, visitor).finish();
  } else if (has_templates(key.version) && has_template_id(key.type)) {
    templates.read_hash(in, key.type, visitor);
  } else {
    read_value(in, key.type, key.version, visitor).finish();
  }
  visitor.on_key_end();
}

// Types count up from 0, and opcodes down from 255, except for those of Redis Enterprise.
bool is_opcode(uint8_t code) {
  constexpr uint8_t kLowestOpcode = 0x80;
  return code >= kLowestOpcode || Opcode{code} == Opcode::kEnterpriseLru || Opcode{code} == Opcode::kEnterpriseSlot;
}

// Reads what follows an opcode. Some opcodes describe the next key.
void read_metadata(Input& in, Opcode opcode, Key& next, FileVisitor& visitor) {
  switch (opcode) {
    case Opcode::kSlotInfo:
      return in.skip_lengths(3);
    case Opcode::kResizeDatabase:
      return in.skip_lengths(2);
    case Opcode::kIdle:
    case Opcode::kEnterpriseLru:
    case Opcode::kEnterpriseSlot:
      return in.skip_lengths(1);
    case Opcode::kFrequency:
      in.byte();
      return;
    case Opcode::kFunction:
      return visitor.on_function_library(in.string());
    case Opcode::kModuleAux:
      return skip_module_data(in, in.length(), visitor);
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
  // Azure's page blobs are padded with zeros.
  while (!in.at_end()) require(in.byte() == 0, "more data follows the snapshot, as in an append-only file");
}

}  // namespace

void read_file(Input& in, FileVisitor& visitor) {
  HashTemplates templates;
  Key key;
  std::bitset<kSlots> slots_in_transit;
  bool loses_metadata = false;
  bool in_value = false;
  try {
    const unsigned version = read_header(in);
    key.version = version;
    for (uint8_t code = in.byte(); Opcode{code} != Opcode::kEnd; code = in.byte()) {
      if (is_valkey_version(version) && Opcode{code} == Opcode::kSlotImport) {
        read_slot_import(in, slots_in_transit);
      } else if (Opcode{code} == Opcode::kKeyMetadata) {
        loses_metadata = !skip_key_metadata(in);
      } else if (has_templates(version) && Opcode{code} == Opcode::kHashTemplate) {
        templates.read_template(in);
      } else if (is_opcode(code)) {
        read_metadata(in, Opcode{code}, key, visitor);
      } else {
        key.type = Type{code};
        if (code == '-') report_error_reply(in);
        if (!is_known_type(key.type, version)) refuse_type(in, code);
        key.name = in.string();
        key.in_transit = is_valkey_version(version) && slots_in_transit[slot_of(key.name)];
        in_value = true;
        read_key(in, key, std::exchange(loses_metadata, false), templates, visitor);
        in_value = false;
        key.expire_at_ms.reset();
      }
    }
    read_file_end(in, version);
  } catch (const ErrorReply&) {
    throw;
  } catch (const FormatError& error) {
    throw FormatError("cannot read the RDB data at byte " + std::to_string(in.offset()) + ": " + error.what() +
                      (in_value ? ", in the key " + key.name.substr(0, 100) : ""));
  }
  visitor.on_file_end();
}

void read_payload(std::string_view payload, uint64_t max_string_bytes, Key key, FileVisitor& visitor) {
  const std::optional<Payload> parts = check_trailer(payload);
  require(parts.has_value(), "a payload with a wrong checksum");
  Input in(parts->body, max_string_bytes);
  const uint8_t code = in.byte();
  const bool has_metadata = Opcode{code} == Opcode::kKeyMetadata;
  const bool loses_metadata = has_metadata && !skip_key_metadata(in);
  key.type = Type{has_metadata ? in.byte() : code};
  key.version = parts->version;
  read_key(in, key, loses_metadata, {}, visitor);
}

}  // namespace capstan::rdb
