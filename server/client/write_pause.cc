#include "server/client/write_pause.h"

#include <algorithm>

#include "base/text.h"
#include "resp/reply_items.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/scripting/script_source.h"

namespace capstan {
namespace {

bool declares_no_writes(std::string_view source) {
  const Result<std::optional<scripting::ScriptFlags>> flags = scripting::parse_script_flags(source);
  return flags && (flags->value_or(0) & scripting::kNoWrites) != 0;
}

// The value of a field in a RESP2 map, as an array. It is empty if the field is missing.
std::vector<resp::Reply> array_in_field(const std::vector<resp::Reply>& map, std::string_view field) {
  for (size_t i = 0; i + 1 < map.size(); i += 2) {
    if (map[i].text == field) return resp::array_items(map[i + 1]);
  }
  return {};
}

// `libraries` is the reply of FUNCTION LIST.
bool lists_no_writes(const resp::Reply& libraries, std::string_view name) {
  for (const resp::Reply& library : resp::array_items(libraries)) {
    for (const resp::Reply& function : array_in_field(resp::array_items(library), "functions")) {
      const std::vector<resp::Reply> fields = resp::array_items(function);
      if (fields.size() < 2 || !same_word(fields[1].text, name)) continue;
      return std::ranges::any_of(array_in_field(fields, "flags"), [](const resp::Reply& flag) {
        return scripting::script_flag(flag.text) == scripting::kNoWrites;
      });
    }
  }
  return false;
}

}  // namespace

bool WritePause::holds(const CommandSpec& spec, std::span<const std::string_view> words) {
  // A cut-over must get past the pause that has stopped the writers. It subscribes and demotes, which changes no key.
  if ((spec.flags & kChangeFeed) != 0 && (spec.name == "subscribe" || spec.name == "demote")) return false;
  // Redis also holds a read that may rewrite its key: PFCOUNT.
  if ((spec.flags & (kWrite | kMayReplicate)) == 0)
    return (spec.flags & kReadonly) != 0 && spec.key_use.starts_with("RW");
  // SCRIPT LOAD and SCRIPT FLUSH change only a cache in Redis, so they pass.
  if (!spec.is(kInvokesScript)) return (spec.flags & (kScripting | kMayReplicate)) != (kScripting | kMayReplicate);
  if (!spec.is(kNamesScript | kNamesFunction)) return !declares_no_writes(words[1]);
  return !stored_code_only_reads(spec.is(kNamesFunction), words[1], host_.router().only_shard(spec, words).value_or(0));
}

void WritePause::reset() {
  only_reads_.clear();
  calls_.cancel();
}

// Code that is unknown, or whose look-up fails, counts as a write.
bool WritePause::stored_code_only_reads(bool is_function, std::string_view name, ShardId shard) {
  constexpr size_t kMaxNameBytes = 1024;
  if (name.size() > kMaxNameBytes) return false;
  const auto [known, is_new] = only_reads_.try_emplace({is_function, lower(name)}, false);
  if (!is_new) return known->second;
  const std::vector<std::string_view> words = is_function ? std::vector<std::string_view>{"function", "list"}
                                                          : std::vector<std::string_view>{"script", "show", name};
  calls_.send(calls_.command(shard, words), [this, key = known->first](Task&, std::string_view bytes) {
    const resp::Reply reply = resp::first_reply(bytes);
    if (reply.is_error()) return;
    only_reads_[key] = key.first ? lists_no_writes(reply, key.second) : declares_no_writes(reply.text);
    if (only_reads_[key]) host_.clients().resume_postponed();
  });
  return false;
}

}  // namespace capstan
