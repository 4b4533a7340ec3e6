#include "server/execution/consistency_rules.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "quorum/quorums/token.h"
#include "server/execution/admission.h"
#include "server/table/key_positions.h"

namespace capstan {

BasicConsistency ConsistencyRules::with_default_quorums(BasicConsistency consistency) const {
  if (consistency.level != Level::kEventual) return consistency;
  if (!consistency.write.is_set()) consistency.write = turn_.settings().eventual_write_quorum;
  if (!consistency.read.is_set()) consistency.read = turn_.settings().eventual_read_quorum;
  return consistency;
}

// Only the evaluating replica counts by itself. A Raft commit does not: followers apply the entry later.
bool ConsistencyRules::is_implied(const Quorum& quorum) const {
  const uint32_t replicas = shards_.replicas();
  return !quorum.is_set() || (quorum.per_data_centre() ? replicas == 1 : quorum.needed(replicas) <= 1);
}

void ConsistencyRules::complete_quorums(BasicConsistency& consistency, uint32_t flags, bool reads_first) const {
  consistency = with_default_quorums(consistency);
  const bool writes = (flags & kWrite) != 0;
  if (!writes || is_implied(consistency.write)) consistency.write = {};
  if ((flags & (kReadonly | kScripting)) != 0 || (writes && consistency.read_use == ReadUse::kNamed)) {
    if (is_implied(consistency.read)) consistency.read = {};
    if (consistency.read_use == ReadUse::kOptional) consistency.read_use = ReadUse::kDefault;
    return;
  }
  const bool reads = reads_first && consistency.level != Level::kStrong;
  consistency.read = reads ? quorum_before_write(consistency.write, consistency.read) : Quorum();
  consistency.read_use = consistency.read.is_set() ? ReadUse::kOptional : ReadUse::kDefault;
}

// If either quorum stays within the data centre, the read does too.
Quorum ConsistencyRules::quorum_before_write(const Quorum& write, const Quorum& read) const {
  if (is_implied(write) || is_implied(read)) return {};
  const auto rank = [replicas = shards_.replicas()](const Quorum& quorum) {
    return std::pair(quorum.kind == Quorum::Kind::kLocalQuorum ? 0 : quorum.needed(replicas), quorum.kind);
  };
  return std::ranges::min(write, read, {}, rank);
}

// Only ALL implies both a quorum per data centre and a different kind of quorum.
Quorum ConsistencyRules::stricter(const Quorum& a, const Quorum& b) const {
  if (!a.is_set() || !b.is_set() || a == b) return a.is_set() ? a : b;
  const uint32_t replicas = shards_.replicas();
  const auto [smaller, larger] = std::minmax(a, b, [replicas](const Quorum& x, const Quorum& y) {
    return std::pair(x.needed(replicas), x.kind) < std::pair(y.needed(replicas), y.kind);
  });
  const bool comparable = smaller.needed(replicas) == 1 || larger.needed(replicas) >= replicas ||
                          larger.kind == Quorum::Kind::kEachQuorum || !(a.per_data_centre() || b.per_data_centre());
  return comparable ? larger : Quorum{Quorum::Kind::kAll};
}

void ConsistencyRules::strengthen(Consistency& into, const Consistency& other) const {
  const auto tighter = [](int64_t a, int64_t b) { return a < 0 || b < 0 ? std::max(a, b) : std::min(a, b); };
  const BasicConsistency own = with_default_quorums(into);
  const BasicConsistency others = with_default_quorums(other);
  into.level = std::min(into.level, other.level);
  into.write = stricter(own.write, others.write);
  into.read = stricter(own.read, others.read);
  if (other.read_use == ReadUse::kNamed) into.read_use = ReadUse::kNamed;
  into.timeout_ms = tighter(into.timeout_ms, other.timeout_ms);
  into.max_age_ms = tighter(into.max_age_ms, other.max_age_ms);
  into.session |= other.session;
  if (!into.id) into.id = other.id;
  if (!into.trace.is_set()) into.trace = other.trace;
  into.after = merge_tokens(into.after, other.after);
}

Consistency ConsistencyRules::configured_level(const CommandSpec& spec, std::span<const std::string_view> words,
                                               const Consistency* of_user) const {
  if ((spec.flags & kChangeFeed) != 0) return {{Level::kStrong}};
  const LevelPolicy& policy = turn_.settings().levels;
  const Consistency& fallback = of_user != nullptr ? *of_user : policy.fallback();
  if (!policy.has_patterns()) return fallback;
  std::optional<Consistency> chosen;
  const auto add = [&](const Consistency& level) {
    if (chosen) return strengthen(*chosen, level);
    chosen = level;
  };
  for_each_key(spec, words, [&](size_t key) {
    const Consistency* const match = policy.match(words[key]);
    if (match == nullptr) return add(fallback);
    if (of_user == nullptr || match->level <= of_user->level) add(*match);
    if (of_user != nullptr && of_user->level <= match->level) add(*of_user);
  });
  return chosen.value_or(fallback);
}

Result<> ConsistencyRules::check_quorums(const BasicConsistency& consistency) const {
  if (!consistency.write.is_set() && !consistency.read.is_set()) return {};
  const uint32_t replicas = shards_.replicas();
  if (const QuorumTally most{replicas, consistency.write.needed(replicas)}; !most.met())
    return Error{ErrorCode::kInvalid, write_quorum_error(most)};
  if (const QuorumTally most{replicas, consistency.read.needed(replicas)}; !most.met())
    return Error{ErrorCode::kInvalid, read_quorum_error(most)};
  return {};
}

}  // namespace capstan
