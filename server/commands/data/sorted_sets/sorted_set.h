// What commands on sorted sets, and others that read or make them (GEOADD, BZPOPMIN), have in common. Functions that
// return an Outcome have replied, or run again from the start.
#pragma once

#include <absl/container/inlined_vector.h>

#include <bit>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "base/bytes.h"
#include "server/commands/data/common/collection.h"

namespace capstan {

inline constexpr ElementKind kScore = ElementKind::kScore;

struct ScoredMember {
  std::string_view member;
  double score = 0;
};

// Precondition: it is an element of a sorted set.
inline double score_of(const Element& element) {
  return std::bit_cast<double>(load_le<uint64_t>(element.value.data()));
}

// nullopt: the key, which is missing or a sorted set, has no such member.
inline std::optional<double> score_of(Call& call, const KeyRef& key, std::string_view member) {
  const std::optional<std::string_view> value = call.eval().collections().element(key, member);
  if (!value) return std::nullopt;
  return score_of(Element{member, *value});
}

// The score that args[index] is; nullopt: refused, the error is replied.
std::optional<double> score_argument(Call& call, size_t index);

// --- replies

// How many items of an array a member is: with its score a pair of its own in RESP3, and two in RESP2.
inline size_t items_of_member(Call& call, bool with_scores) {
  return with_scores && call.reply().protocol() == resp::Protocol::kResp2 ? 2 : 1;
}
// The header of an array of members, to be followed by reply_member() for each.
inline void begin_members(Call& call, size_t count, bool with_scores) {
  call.reply().array(count * items_of_member(call, with_scores));
}
inline void reply_member(Call& call, const ScoredMember& member, bool with_scores) {
  if (with_scores && call.reply().protocol() == resp::Protocol::kResp3) call.reply().array(2);
  call.reply().bulk(member.member);
  if (with_scores) call.reply().real(member.score);
}

// --- writing

// The score as an element's value; lives as long as the record.
std::string_view keep_score(Call& call, double score);

// ZADD's conditions.
struct AddOptions {
  bool absent_only = false;    // NX
  bool present_only = false;   // XX
  bool greater_only = false;   // GT: members that are there only get higher scores
  bool less_only = false;      // LT
  bool count_changed = false;  // CH: replies also how many got another score
};

// Whether the arguments of ZADD or GEOADD have NX, XX, GT or LT.
bool has_add_condition(std::span<const std::string_view> args);

// Puts members with their scores, and replies how many are new. Of several scores for one member the last one counts.
// The members outlive the record.
Outcome add_members(Call& call, const KeyRef& key, std::span<const ScoredMember> members, const AddOptions& options);

// Replaces the key, whatever it was, by a sorted set, or removes it where there are no members; says so under the
// event's name ("zunionstore"), and replies how many there are. The members differ and outlive the record.
Outcome store_members(Call& call, const KeyRef& key, std::span<const ScoredMember> members, std::string_view event);

}  // namespace capstan
