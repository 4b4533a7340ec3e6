// The step that intersections and differences of sets and of sorted sets share: keeping the members of one collection
// that other collections have, or lack.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <functional>
#include <span>
#include <vector>

#include "base/hash.h"
#include "server/table/call.h"

namespace capstan {

// Faster than the standard library's, to which Abseil falls back.
struct MemberHash {
  size_t operator()(std::string_view member) const { return hash64(member); }
};

// Whether reading all of a set or sorted set of that size is cheaper than looking up so many members. A walk must not
// meet conflicts that the look-ups would pass by.
inline bool should_walk(Call& call, const KeyRef& key, uint64_t size, size_t lookups) {
  constexpr uint64_t kMinLookups = 12;
  constexpr uint64_t kMembersPerLookup = 3;
  if (lookups < kMinLookups || size > kMembersPerLookup * lookups) return false;
  if (size == 0) return true;
  if ((call.eval().collections().encoding_flags(key) & lmdb_store::kMetLong) != 0) return false;
  const LoadedKey& loaded = call.eval().view().load(key);
  return loaded.kind != ElementKind::kScore ||
         (!loaded.is_decoded && !loaded.collection_form.may_have_contested_scores());
}

// A Source has a `key` and a `size`. `id_of` returns a candidate's member. `join(candidate, source, element)` is called
// for each source that has a candidate, in the order of the sources.
template <typename Source, typename IdOf, typename Join>
struct MemberFilter {
  std::span<const Source> sources;  // it is fastest if the smallest come first
  bool in_sources;                  // true: keeps the members that all sources have; false: those that none has
  IdOf id_of;
  Join join;

  // Keeps the order. Stops at `limit` members, unless that is 0.
  template <typename Candidate>
  void apply(Call& call, std::vector<Candidate>& candidates, uint64_t limit) const {
    std::span<const Source> rest = sources;
    for (; !rest.empty(); rest = rest.subspan(1)) {
      const size_t lookups = limit == 0 ? candidates.size() : std::min<uint64_t>(limit, candidates.size());
      if (!should_walk(call, rest.front().key, rest.front().size, lookups)) break;
      walk(call, rest.front(), candidates);
    }
    size_t kept = 0;
    for (Candidate& candidate : candidates) {
      const auto agrees = [&](const Source& source) {
        const std::string_view id = std::invoke(id_of, candidate);
        const std::optional<std::string_view> value = call.eval().collections().element(source.key, id);
        if (value) join(candidate, source, Element{id, *value});
        return value.has_value() == in_sources;
      };
      if (std::ranges::all_of(rest, agrees)) candidates[kept++] = candidate;
      if (limit != 0 && kept == limit) break;
    }
    candidates.resize(kept);
  }

 private:
  template <typename Candidate>
  void walk(Call& call, const Source& source, std::vector<Candidate>& candidates) const {
    absl::flat_hash_map<std::string_view, size_t, MemberHash> indexes;
    if (source.size > 0) {
      indexes.reserve(candidates.size());
      for (size_t i = 0; i < candidates.size(); ++i) indexes.try_emplace(std::invoke(id_of, candidates[i]), i);
    }
    std::vector<bool> met(candidates.size());
    call.eval().collections().walk_for_reply(source.key, 0, false, [&](const Element& element) {
      if (const auto found = indexes.find(element.id); found != indexes.end()) {
        met[found->second] = true;
        join(candidates[found->second], source, element);
      }
      return true;
    });
    size_t kept = 0;
    for (size_t i = 0; i < candidates.size(); ++i) {
      if (met[i] == in_sources) candidates[kept++] = candidates[i];
    }
    candidates.resize(kept);
  }
};

}  // namespace capstan
