// Reads and writes that apply to a key of any type.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>

#include "server/eval/evaluation_state.h"

namespace capstan {

class KeyOperations {
 public:
  explicit KeyOperations(EvaluationState& state) : state_(state) {}

  // False: the key's row is now in RowReader::missing(), and the command returns Outcome::kFetch. It lets a command
  // fetch keys together that its arguments do not name. Reads are correct without it.
  bool resident(const KeyRef& key) { return state_.view.load_if_resident(key); }
  bool exists(const KeyRef& key) { return state_.view.load(key).exists; }
  // Returns the visible type, or nullopt for a missing key.
  std::optional<ElementKind> kind(const KeyRef& key);
  // Unix time in ms, or kNeverExpires (also for a missing key).
  int64_t expire_at_ms(const KeyRef& key);
  // Changes with every change of the key (WATCH, VERSION). 0 for a missing key.
  uint64_t digest(const KeyRef& key);
  // Seconds since a command last used the key.
  uint32_t idle_s(const KeyRef& key);
  // Whether every access decodes the whole key, as with a type conflict.
  bool is_decoded(const KeyRef& key) { return state_.view.load(key).is_decoded; }
  // Whether neither a pending record nor the write set has changed the key.
  bool is_applied(const KeyRef& key) { return state_.view.load(key).is_applied(); }
  // Reports "keymiss" for a key that a writing command reads. The shard does this for read-only commands.
  void notify_if_missing(const KeyRef& key) {
    if (state_.notifier.wants(EventClass::kKeyMiss) && !exists(key))
      state_.notifier.notify(EventClass::kKeyMiss, "keymiss", key);
  }

  // For work on very many keys, whose rows may not fit in memory together. Returns what `use` returns. If that has read
  // the key's row from the disk, and the cache is full, the row leaves memory again. So `use` must keep no view of it.
  bool with_borrowed_row(const KeyRef& key, absl::FunctionRef<bool()> use);

  // Returns false if the key was missing. A damaged key can be removed.
  bool remove(const KeyRef& key);
  // Sets the TTL (Unix time in ms), or removes it with kNeverExpires. Precondition: exists(key).
  void set_expiry(const KeyRef& key, int64_t expire_at_ms);
  // Replaces `to` by a copy of `from`, TTL included. Precondition: exists(from).
  void copy(const KeyRef& from, const KeyRef& to);

 private:
  bool rewrite(const KeyRef& key);
  void expect_copy(const LoadedKey& source);

  EvaluationState& state_;
  std::string resolved_;  // the last value that the resolver had to compute
};

}  // namespace capstan
