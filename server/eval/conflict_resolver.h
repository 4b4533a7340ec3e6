// Chooses among siblings for the command that is being evaluated, by the `resolve` rules. At STRONG it collects the
// mutations that make those choices permanent. They enter the record when the command ends (run_command.h), so the
// command reads one unchanging state. It is consulted only for keys that have several versions of something.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "formats/protocol/resolve_rule.h"
#include "quorum/model/key_state.h"
#include "quorum/model/resolve.h"
#include "server/eval/key_ref.h"
#include "server/eval/overlay_elements.h"

namespace capstan {

class ConflictResolver {
 public:
  // A mutation without its kind, id and value.
  struct Fix {
    ElementEffect effect;
    std::string value;
    bool expires = false;  // it removes an expired field
  };
  using KeyFixes = std::map<std::pair<ElementKind, std::string>, Fix>;
  using Fixes = std::map<std::pair<Database, std::string>, KeyFixes>;

  void begin_record(bool strong) {
    strong_ = strong;
    if (has_outcome()) [[unlikely]]
      reset();
  }
  // `rules` may be nullptr, and outlives the command.
  void begin_command(const ResolveRules* rules) {
    rules_ = rules;
    ignores_values_ = false;
    expiring_key_ = 0;
  }
  // The command walks over a hash or a sorted set, but uses only the names, in any order.
  void ignore_values(bool ignored = true) { ignores_values_ = ignored; }
  bool ignores_values() const { return ignores_values_; }

  Policy policy(const KeyRef& key) const { return rule_of(key).policy; }

  // --- reads
  // Returns a view of `versions` or `scratch`.
  std::string_view read_value(const KeyRef& key, ElementKind kind, std::string_view id, const Versions& versions,
                              std::string& scratch);
  // The same, with the timestamp.
  Sibling choose(const KeyRef& key, ElementKind kind, std::string_view id, const Versions& versions, bool keep_equal);
  // Decides a string together with its TTL, which is `expire_at_ms`.
  std::string_view read_string(const KeyRef& key, const KeyState& state, int64_t expire_at_ms, std::string& scratch);
  // The command depends on the key's visible type.
  void read_type(const KeyRef& key, const KeyState& state);
  // The command depends on the key's TTL being `expire_at_ms`, out of these versions of the ttl element.
  void read_ttl(const KeyRef& key, const Versions& versions, int64_t expire_at_ms);
  // The command depends on this field having expired, so the record removes it. Returns true for the first of a key.
  bool read_expired_field(const KeyRef& key, std::string_view id);
  // The command depends on these versions of a string being outlived, so the record removes them.
  void read_outlived(const KeyRef& key, std::vector<Dot> versions);
  // The command depends on the order of a sorted set, and so on every score in it. The stored order follows lww;
  // `reordered` receives the scores that the policy resolves differently.
  void read_order(const KeyRef& key, lmdb_store::ElementsReader& stored, const lmdb_store::LogDictionary& logs,
                  OverlayElements& reordered);

  // --- read-modify-writes
  // Returns the sibling that a read returns.
  Sibling chosen(const KeyRef& key, ElementKind kind, const Versions& versions) const;
  // Sets the anchor of an increment or bit patch that `log` is about to write. False: later reads would not return the
  // amended value, so the caller must put the result instead.
  bool anchor(const KeyRef& key, const Versions& versions, LogId log, const Clock& context, ElementEffect& amend);

  // --- the outcome
  bool has_outcome() const { return refused_ || !fixes_.empty(); }
  // The command met a conflict under the policy manual, or whose script failed. It answers CONFLICT, and its writes are
  // ignored.
  bool refused() const { return refused_; }
  // The field or member of the first such conflict. Nullopt if that is in a string, a JSON root or the key's type.
  const std::optional<std::string>& refused_element() const { return refused_element_; }
  Fixes take_fixes() { return std::exchange(fixes_, {}); }
  // Takes back the fixes from an earlier part of a long read.
  void restore_fixes(Fixes fixes);
  void reset();
  // How many values with differing siblings were read since the start.
  uint64_t conflicts_read() const { return conflicts_read_; }

 private:
  const ResolveRule& rule_of(const KeyRef& key) const;
  Resolution apply_rule(const KeyRef& key, const Versions& versions, ElementKind kind, std::string_view id = {}) const;

  void add_fix(const KeyRef& key, ElementKind kind, std::string_view id, std::optional<ElementEffect> effect);

  const ResolveRules* rules_ = nullptr;
  bool strong_ = false;
  bool ignores_values_ = false;
  bool refused_ = false;
  std::optional<std::string> refused_element_;
  uint64_t expiring_key_ = 0;  // the hash of the key that read_expired_field() got last
  Fixes fixes_;
  uint64_t conflicts_read_ = 0;
};

}  // namespace capstan
