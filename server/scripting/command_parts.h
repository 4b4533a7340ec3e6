// What the commands for scripts and for functions have in common.
#pragma once

#include "server/commands/data/common/arguments.h"
#include "server/scripting/script_engine.h"

namespace capstan::scripting {

inline constexpr std::string_view kOnAllShards = "request_policy:all_shards response_policy:all_succeeded";

// Of EVAL, FCALL and their variants.
inline constexpr uint32_t kInvocationFlags =
    kScripting | kNoscript | kStale | kSkipMonitor | kNoMandatoryKeys | kMovableKeys;

// Checks numkeys against the arguments. False: the error is replied.
inline bool check_key_count(Call& call, int64_t keys) {
  if (keys >= 0 && static_cast<size_t>(keys) <= call.args.size() - 3) return true;
  reply_error(call, keys < 0 ? "ERR Number of keys can't be negative"
                             : "ERR Number of keys can't be greater than number of args");
  return false;
}

inline bool has_flush_mode_or_none(const Call& call) {
  return call.args.size() == 2 ||
         (call.args.size() == 3 && (same_word(call.args[2], "sync") || same_word(call.args[2], "async")));
}

inline Outcome reply_ok(Call& call) {
  call.reply().ok();
  return Outcome::kDone;
}

inline Outcome kill_busy_scripts(Call& call) {
  const auto busy = call.scripts->busy_scripts();
  for (const auto& script : busy) script->killed = true;
  return busy.empty() ? reply_error(call, "NOTBUSY No scripts in execution right now.") : reply_ok(call);
}

}  // namespace capstan::scripting
