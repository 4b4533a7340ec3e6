// The server that will load an exported file, and the content that it can hold.
#pragma once

#include <optional>
#include <string_view>
#include <utility>

#include "formats/rdb/reader.h"

namespace capstan::tools::rdb_export {

// Content that some servers refuse, or encode differently.
enum class Content : uint8_t {
  kFieldTtls,
  kIdempotency,
  kReleasedEntries,
  kPaddedStreamValues,
  kJson,
  kFilters,
  kValkeyLibraries,
};

std::string_view name_of(Content content);
// The content that a key's type implies.
std::optional<Content> content_of(const rdb::Key& key);
// Whether Lua code seems to use Valkey's name for the `redis` object.
bool needs_valkey(std::string_view source);

struct FileTarget {
  // Takes a name such as "redis-7.0" or "valkey-9.1.0". Returns nullopt for others, and for versions before 7.
  static std::optional<FileTarget> parse(std::string_view name);

  bool holds(Content content) const;
  bool pads_listpacks() const { return version < (is_valkey ? std::pair(9, 1) : std::pair(8, 8)); }

  bool is_valkey = false;
  std::pair<int, int> version;
  bool has_json_module = false;
};

}  // namespace capstan::tools::rdb_export
