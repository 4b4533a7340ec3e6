#include "server/scripting/script_source.h"

#include <openssl/sha.h>

#include <algorithm>
#include <cctype>
#include <span>
#include <vector>

#include "base/text.h"
#include "resp/inline.h"
#include "server/table/command_info.h"

namespace capstan::scripting {
namespace {

// Empty if the line is malformed.
std::vector<std::string> shebang_words(std::string_view source) {
  constexpr size_t kMaxLineBytes = 64 << 10;
  std::vector<std::string_view> words;
  std::string unescaped;
  const size_t end = source.find('\n');
  if (end > kMaxLineBytes || !resp::split_inline(source.substr(0, end), words, unescaped)) return {};
  return {words.begin(), words.end()};
}

}  // namespace

ScriptFlags script_flag(std::string_view name) {
  const auto* const found = std::find(kScriptFlagNames.begin(), kScriptFlagNames.end(), name);
  return found == kScriptFlagNames.end() ? 0 : 1u << (found - kScriptFlagNames.begin());
}

std::string sha1_hex(std::string_view bytes) {
  unsigned char digest[SHA_DIGEST_LENGTH];
  CHECK(SHA1(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(), digest) != nullptr);
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string hex;
  hex.reserve(kSha1Digits);
  for (const unsigned char byte : digest) hex += {kDigits[byte >> 4], kDigits[byte & 15]};
  return hex;
}

std::string_view without_shebang(std::string_view source) {
  return source.starts_with("#!") ? source.substr(std::min(source.find('\n'), source.size())) : source;
}

Result<std::optional<ScriptFlags>> parse_script_flags(std::string_view source) {
  constexpr std::string_view kOption = "flags=";
  if (!source.starts_with("#!")) return std::optional<ScriptFlags>();
  const std::vector<std::string> words = shebang_words(source);
  if (words.empty()) return script_error("Invalid script shebang");
  if (words[0] != "#!lua") return script_error("Unexpected engine in script shebang: " + words[0]);
  ScriptFlags flags = 0;
  for (const std::string& word : std::span(words).subspan(1)) {
    if (!word.starts_with(kOption)) return script_error("Unknown lua shebang option: " + word);
    for (const std::string_view name : split_at(std::string_view(word).substr(kOption.size()), ",")) {
      if (script_flag(name) == 0) return script_error("Unexpected flag in script shebang: " + std::string(name));
      flags |= script_flag(name);
    }
  }
  return std::optional(flags);
}

Result<std::string> parse_library_name(std::string_view source) {
  constexpr std::string_view kOption = "name=";
  if (!source.starts_with("#!")) return script_error("Missing library metadata");
  const std::vector<std::string> words = shebang_words(source);
  if (words.empty()) return script_error("Invalid library metadata");
  std::optional<std::string> name;
  for (const std::string& word : std::span(words).subspan(1)) {
    if (!lower(word).starts_with(kOption)) return script_error("Invalid metadata value given: " + word);
    if (name) return script_error("Invalid metadata value, name argument was given multiple times");
    name = word.substr(kOption.size());
  }
  if (!name) return script_error("Library name was not given");
  if (const Result<> valid = check_name(*name); !valid) return valid.error();
  if (!same_word(words[0], "#!lua")) return script_error("Engine '" + words[0].substr(2) + "' not found");
  return *name;
}

Result<> check_name(std::string_view name) {
  const auto allowed = [](unsigned char c) { return std::isalnum(c) != 0 || c == '_'; };
  if (!name.empty() && std::all_of(name.begin(), name.end(), allowed)) return {};
  return script_error(
      "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long");
}

}  // namespace capstan::scripting
