#include "server/commands/data/sorted_sets/sorted_set.h"

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <limits>
#include <vector>

#include "server/commands/data/common/arguments.h"

namespace capstan {
namespace {

bool puts(const AddOptions& options, std::optional<double> before, double score) {
  if (!before) return !options.present_only;
  return score != *before && !options.absent_only && (!options.greater_only || score > *before) &&
         (!options.less_only || score < *before);
}

// Where only the member's presence matters, a score with siblings reads as NaN: it differs from every new score, so
// ZADD overwrites the siblings instead of choosing among them.
std::optional<double> score_before_add(Call& call, const KeyRef& key, std::string_view member,
                                       const AddOptions& options) {
  if (options.greater_only || options.less_only || (options.count_changed && !options.absent_only))
    return score_of(call, key, member);
  const ElementPeek peek = call.eval().collections().peek(key, member);
  if (!peek.exists) return std::nullopt;
  return peek.value ? score_of(Element{member, *peek.value}) : std::numeric_limits<double>::quiet_NaN();
}

}  // namespace

std::optional<double> score_argument(Call& call, size_t index) {
  const std::optional<double> score = resp::parse_double(call.args[index]);
  if (!score) reply_error(call, "ERR value is not a valid float");
  return score;
}

// --- writing

// −0 becomes 0: the order by score does not tell them apart.
std::string_view keep_score(Call& call, double score) {
  char bytes[sizeof score];
  store_le(bytes, std::bit_cast<uint64_t>(score + 0.0));
  return call.eval().keep({bytes, sizeof bytes});
}

bool has_add_condition(std::span<const std::string_view> args) {
  const auto is_other_option = [](std::string_view word) { return same_word(word, "ch") || same_word(word, "incr"); };
  const auto next = std::find_if_not(args.begin() + 2, args.end(), is_other_option);
  return next != args.end() &&
         (same_word(*next, "nx") || same_word(*next, "xx") || same_word(*next, "gt") || same_word(*next, "lt"));
}

Outcome add_members(Call& call, const KeyRef& key, std::span<const ScoredMember> members, const AddOptions& options) {
  const Lookup lookup = call.eval().collections().find(key, kScore).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  call.eval().collections().expect(key, members.size(), [&](size_t i) { return members[i].member; });
  absl::InlinedVector<Element, 4> elements;
  absl::flat_hash_map<std::string_view, double> earlier;  // of several members, those among `elements`
  int64_t added = 0, changed = 0;
  for (const auto& [member, score] : members) {
    const auto repeated = earlier.empty() ? earlier.end() : earlier.find(member);
    const std::optional<double> before =
        repeated != earlier.end() ? repeated->second : score_before_add(call, key, member, options);
    if (!puts(options, before, score)) continue;
    ++(before ? changed : added);
    elements.push_back({member, keep_score(call, score)});
    if (members.size() > 1) earlier[member] = score;
  }
  if (!elements.empty()) {
    call.eval().collections().put(key, kScore, elements);
    call.eval().notifier().notify(EventClass::kSortedSet, "zadd", key);
  }
  call.reply().integer(options.count_changed ? added + changed : added);
  return Outcome::kDone;
}

Outcome store_members(Call& call, const KeyRef& key, std::span<const ScoredMember> members, std::string_view event) {
  std::vector<Element> elements;
  elements.reserve(members.size());
  for (const auto& [member, score] : members) elements.push_back({member, keep_score(call, score)});
  store_elements(call, key, kScore, elements, event);
  call.reply().integer(static_cast<int64_t>(elements.size()));
  return Outcome::kDone;
}

}  // namespace capstan
