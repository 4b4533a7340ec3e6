// Constants of RDB, the format of Redis' snapshots and DUMP payloads. This folder knows nothing of the server, and is
// also linked into capstan-admin.
#pragma once

#include <compare>
#include <cstdint>
#include <stdexcept>
#include <string_view>

namespace capstan::rdb {

// Every reader throws this for input that it cannot read.
struct FormatError : std::runtime_error {
  using runtime_error::runtime_error;
};

inline void require(bool condition, const char* problem) {
  if (!condition) throw FormatError(problem);
}

// A version is never refused. One that is newer than these is read as the newest of its product, which fails only at an
// unknown type or opcode.
inline constexpr unsigned kWrittenVersion = 10;       // Redis 7.0
inline constexpr unsigned kNewestRedisVersion = 15;   // Redis 8.10
inline constexpr unsigned kValkeyVersion = 80;        // Valkey 9.0
inline constexpr unsigned kNewestValkeyVersion = 81;  // Valkey 9.2
constexpr bool is_valkey_version(uint64_t version) { return version >= kValkeyVersion; }

// Whether the version has the additions of Redis 8.10.
constexpr bool has_templates(unsigned version) { return version >= 15 && !is_valkey_version(version); }

enum class Type : uint8_t {
  kString = 0,
  kList = 1,
  kSet = 2,
  kSortedSetText = 3,
  kHash = 4,
  kSortedSet = 5,
  kModule = 7,
  kHashZipmap = 9,
  kListZiplist = 10,
  kSetIntset = 11,
  kSortedSetZiplist = 12,
  kHashZiplist = 13,
  kListQuicklist = 14,
  kStream1 = 15,
  kHashListpack = 16,
  kSortedSetListpack = 17,
  kListQuicklist2 = 18,
  kStream2 = 19,  // adds counters
  kSetListpack = 20,
  kStream3 = 21,  // adds the active time of consumers
  kValkeyHashWithTtls = 22,
  kValkeyPathHash = 23,
  kEarlyHashWithTtls = 22,  // this and the next are of the release candidates of Redis 7.4
  kEarlyHashListpackWithTtls = 23,
  kHashWithTtls = 24,
  kHashListpackWithTtls = 25,
  kStream4 = 26,  // adds idempotent producers
  kStream5 = 27,  // adds pending entries without a consumer
  kArray = 28,
  // Hashes that share their field names (hash_templates.h).
  kTemplateListpack = 29,
  kTemplateListpackById = 30,
  kTemplateArray = 31,
  kTemplateArrayById = 32,
};

constexpr bool is_path_hash(Type type, unsigned version) {
  return type == Type::kValkeyPathHash && version > kValkeyVersion;
}

// The version for the trailer of a payload that Capstan has written.
constexpr unsigned written_version(Type type) {
  if (type == Type::kHashWithTtls) return 12;
  if (type == Type::kStream5) return 14;
  return type == Type::kStream4 ? 13 : kWrittenVersion;
}

enum class Opcode : uint8_t {
  kEnterpriseLru = 107,  // this and the next are Redis Enterprise's, and describe the next key
  kEnterpriseSlot = 121,
  kHashTemplate = 242,  // Redis 8.10
  kKeyMetadata = 243,   // Redis 8.6
  kSlotImport = 243,    // Valkey 9
  kSlotInfo = 244,
  kFunction = 245,
  kModuleAux = 247,
  kIdle = 248,
  kFrequency = 249,
  kAux = 250,
  kResizeDatabase = 251,
  kExpiryMs = 252,
  kExpirySeconds = 253,
  kSelectDatabase = 254,
  kEnd = 255,
};

// A module's value begins with its id: nine letters of 6 bits, and a version of 10. Tagged fields follow.
inline constexpr std::string_view kModuleAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
enum class ModuleTag : uint8_t { kLast, kSigned, kUnsigned, kFloat, kDouble, kText };

constexpr uint64_t module_id(std::string_view name, unsigned version) {
  uint64_t id = 0;
  for (const char letter : name) id = id << 6 | kModuleAlphabet.find(letter);
  return id << 10 | version;
}

// The document's text. Version 2 has further fields, about a search index.
inline constexpr uint64_t kJsonModule = module_id("ReJSON-RL", 3);
inline constexpr uint64_t kEarlyJsonModule = module_id("ReJSON-RL", 2);
// From Redis 8.8 on: the document as CBOR.
inline constexpr uint64_t kCborJsonModule = module_id("ReJSON-RL", 4);
// Capstan's own Bloom filter: the id and the value of each element.
inline constexpr uint64_t kFilterModule = module_id("CapstanBF", 1);

// The latest deadline that Redis lets a client give a hash field. It lies in the year 4199.
inline constexpr int64_t kMaxFieldDeadlineMs = (int64_t{1} << 46) - 1;

// The first byte of a length, or of a string with a special encoding.
inline constexpr uint8_t kLength14Bits = 0x40;
inline constexpr uint8_t kLength32Bits = 0x80;
inline constexpr uint8_t kLength64Bits = 0x81;
inline constexpr uint8_t kString8BitInteger = 0xc0;
inline constexpr uint8_t kStringCompressed = 0xc3;

// Flags of a stream entry.
inline constexpr int64_t kEntryDeleted = 1;
inline constexpr int64_t kEntrySameFields = 2;

// A snapshot of unknown length is sent as "$EOF:<mark>\r\n<file><mark>".
inline constexpr size_t kEndMarkBytes = 40;

struct EntryId {
  uint64_t ms = 0;
  uint64_t sequence = 0;
  auto operator<=>(const EntryId&) const = default;
};

}  // namespace capstan::rdb
