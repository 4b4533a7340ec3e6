#include "tools/rdb_export/file_target.h"

#include <re2/re2.h>

namespace capstan::tools::rdb_export {

std::string_view name_of(Content content) {
  switch (content) {
    case Content::kFieldTtls:
      return rdb::kFieldTtls;
    case Content::kIdempotency:
      return rdb::kIdempotencyRecords;
    case Content::kReleasedEntries:
      return "pending entries released by XNACK";
    case Content::kPaddedStreamValues:
      return "stream values whose encoding depends on the version";
    case Content::kJson:
      return "JSON documents";
    case Content::kFilters:
      return "Bloom filters";
    case Content::kValkeyLibraries:
      return "libraries that use Valkey's server object";
  }
  return {};
}

std::optional<Content> content_of(const rdb::Key& key) {
  if (key.type == rdb::Type::kHashWithTtls) return Content::kFieldTtls;
  if (key.type == rdb::Type::kStream4) return Content::kIdempotency;
  if (key.type == rdb::Type::kStream5) return Content::kReleasedEntries;
  if (key.type != rdb::Type::kModule) return std::nullopt;
  return rdb::shape_of(key.type, key.module) == rdb::Shape::kJson ? Content::kJson : Content::kFilters;
}

bool needs_valkey(std::string_view source) {
  static const RE2 comment(R"((?s)--\[\[.*?\]\]|--[^\n]*)", RE2::Latin1);
  static const RE2 use(R"([^\w.]server\s*\.\s*(register_function|p?call)\b)", RE2::Latin1);
  static const RE2 alias(R"(\blocal\s+server\s*=\s*redis\b)", RE2::Latin1);
  std::string code(source);
  RE2::GlobalReplace(&code, comment, " ");
  return RE2::PartialMatch(code, use) && !RE2::PartialMatch(code, alias);
}

std::optional<FileTarget> FileTarget::parse(std::string_view name) {
  FileTarget target;
  std::string product;
  const bool matches = RE2::FullMatch(std::string(name), R"((redis|valkey)-(\d+)\.(\d+)(?:\.\d+)?)", &product,
                                      &target.version.first, &target.version.second);
  if (!matches || target.version.first < 7) return std::nullopt;
  target.is_valkey = product == "valkey";
  return target;
}

bool FileTarget::holds(Content content) const {
  switch (content) {
    case Content::kFieldTtls:
      return version >= (is_valkey ? std::pair(9, 0) : std::pair(7, 4));
    case Content::kIdempotency:
      return !is_valkey && version >= std::pair(8, 6);
    case Content::kReleasedEntries:
      return !is_valkey && version >= std::pair(8, 8);
    case Content::kPaddedStreamValues:
      return true;
    case Content::kJson:
      return has_json_module;
    case Content::kFilters:
      return false;
    case Content::kValkeyLibraries:
      return is_valkey;
  }
  return false;
}

}  // namespace capstan::tools::rdb_export
