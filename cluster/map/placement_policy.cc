#include "cluster/map/placement_policy.h"

#include <vector>

#include "cluster/map/nodes.h"
#include "resp/inline.h"
#include "resp/number.h"

namespace capstan::cluster {
namespace {

Error bad_word(std::string_view word, std::string_view problem) {
  return {ErrorCode::kInvalid, '"' + std::string(word.substr(0, 80)) + "\" " + std::string(problem)};
}

Result<> set_replica_counts(PlacementPolicy& policy, const std::vector<std::string_view>& words) {
  if (words.empty() || (words.size() > 1 && words.size() % 2 != 0)) {
    return Error{ErrorCode::kInvalid, "expected a count, or pairs of a data centre and a count"};
  }
  policy.replicas = 0;
  policy.replicas_per_data_centre.clear();
  for (size_t at = words.size() == 1 ? 0 : 1; at < words.size(); at += 2) {
    const int64_t count = resp::parse_integer(words[at]).value_or(0);
    if (count < 1 || count > static_cast<int64_t>(kMaxNodes)) return bad_word(words[at], "is no number from 1 to 1024");
    policy.replicas += static_cast<uint32_t>(count);
    if (policy.replicas > kMaxNodes) return Error{ErrorCode::kInvalid, "more than 1024 replicas in total"};
    if (at == 0) break;
    if (!is_name(words[at - 1])) return bad_word(words[at - 1], "is not a data centre name");
    if (!policy.replicas_per_data_centre.emplace(words[at - 1], count).second)
      return bad_word(words[at - 1], "is named twice");
  }
  return {};
}

}  // namespace

Result<> PlacementPolicy::set(std::string_view name, std::string_view value) {
  if (name == kLeaderZoneSetting) {
    if (!value.empty() && !is_zone(value))
      return bad_word(value, "is not a zone such as dc1 or dc1/rack2, or the name of a node");
    leader_zone = value;
    return {};
  }
  std::vector<std::string_view> words;
  std::string unescaped;
  if (!resp::split_inline(value, words, unescaped)) return bad_word(value, "has an unclosed quote");
  if (name == kReplicasSetting) return set_replica_counts(*this, words);
  voter_data_centres.clear();
  for (const std::string_view word : words) {
    if (!is_name(word)) return bad_word(word, "is not a data centre name");
    voter_data_centres.emplace(word);
  }
  return {};
}

}  // namespace capstan::cluster
