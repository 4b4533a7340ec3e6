#include "server/tools/rdb_survey.h"

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "resp/limits.h"

namespace capstan::tools {
namespace {

constexpr size_t kShownBytes = 100;

// `more_words` and `more_bytes` stand for the rest of the command.
bool fits(const TargetLimits& limits, std::span<const std::string_view> words, size_t more_words, uint64_t more_bytes) {
  constexpr uint64_t kFramingBytes = 16;
  uint64_t bytes = more_bytes;
  for (const std::string_view word : words) {
    if (word.size() > limits.string_bytes) return false;
    bytes += word.size() + kFramingBytes;
  }
  return bytes <= limits.command_bytes && words.size() + more_words <= resp::Limits().max_arguments;
}

}  // namespace

void Findings::add(std::string_view kind, std::optional<std::string_view> key) {
  constexpr size_t kMaxKinds = 100;
  constexpr size_t kNamedKeys = 10;
  const std::string name(kind.substr(0, 3 * kShownBytes));
  Entry& entry = kinds[kinds.size() < kMaxKinds || kinds.contains(name) ? name : "other content"];
  ++entry.count;
  if (!key || entry.first_keys.size() >= kNamedKeys) return;
  const std::string_view shown = key->substr(0, kShownBytes);
  if (std::count(entry.first_keys.begin(), entry.first_keys.end(), shown) == 0) entry.first_keys.emplace_back(shown);
}

void Findings::add_all(const Findings& others) {
  for (const auto& [kind, entry] : others.kinds) {
    const uint64_t count = kinds[kind].count + entry.count;
    for (const std::string& key : entry.first_keys) add(kind, key);
    kinds[kind].count = count;
  }
}

bool TargetLimits::admit(std::span<const std::string_view> command) const { return fits(*this, command, 0, 0); }

bool is_unsupported_key(const rdb::Key& key) {
  return key.database >= kUserDatabases || key.in_transit || key.type == rdb::Type::kModule ||
         key.type == rdb::Type::kArray;
}

void RdbSurvey::on_key(const rdb::Key& key) {
  key_ = &key;
  ++keys;
  if (key.database >= kUserDatabases) on_unsupported(rdb::kHighDatabases);
  if (key.in_transit) on_unsupported("keys of an unfinished slot migration");
  if (!is_unsupported_key(key)) shapes.insert(rdb::shape_of(key.type));
}

void RdbSurvey::check_size(std::span<const std::string_view> element) const {
  constexpr uint64_t kOtherElementsBytes = 32 << 10;  // that WritePipeline::extend() may put before it
  rdb::require(fits(limits_, element, 3, key_->name.size() + kOtherElementsBytes) || is_unsupported_key(*key_),
               "an element exceeds the target's client-query-buffer-limit, or the size of one command");
}

void RdbSurvey::on_function_library(std::string_view source) {
  ++libraries;
  check_code(Code::kLibrary, source);
}

void RdbSurvey::on_aux_field(std::string_view name, std::string_view value) {
  if (name == "repl-stream-db") stream_database = value;
  if (name == "repl-id") replication_id = value;
  if (name == "lua") check_code(Code::kScript, value);
}

void RdbSurvey::check_code(Code code, std::string_view source) {
  const std::string problem = check_ ? check_(code, source) : "";
  if (problem.empty()) return;
  refused_code.insert(hash64(source));
  unsupported.add("Lua code (" + problem + ")", source.substr(0, source.find('\n')));
}

void RdbSurvey::on_unsupported(std::string_view what) {
  key_ != nullptr ? unsupported.add(what, key_->name) : unsupported.add(what);
}

}  // namespace capstan::tools
