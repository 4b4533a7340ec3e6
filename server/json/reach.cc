#include "server/json/reach.h"

#include <algorithm>

namespace capstan::json {

void Reach::add(const Path& path, Use use) {
  add_query(path.segments, use);
  for (const Expression& expression : path.expressions) {
    if (expression.kind == Expression::Kind::kFromRoot) add_query(expression.segments, Use::kWhole);
  }
}

void Reach::add_query(std::span<const Segment> segments, Use use) {
  Need need = use == Use::kPrint ? Need::kText : Need::kValue;
  if (use == Use::kOverwrite) need = Need::kExistence;
  root = std::max(root, segments.empty() ? need : Need::kValue);
  if (segments.empty()) {
    if (use != Use::kOverwrite && use != Use::kNoMembers)
      all = std::max(all, use == Use::kNames ? Need::kExistence : need);
    return;
  }
  if (segments.size() > 1) need = Need::kValue;
  for (const Selector& selector : segments[0].selectors) {
    if (segments[0].descends || selector.kind == Selector::Kind::kFilter) all = Need::kValue;
    if (selector.kind == Selector::Kind::kWildcard) all = std::max(all, need);
    if (selector.kind == Selector::Kind::kName) members.push_back({selector.name, need});
  }
}

void Reach::simplify() {
  if (all != Need::kNothing) {
    for (const Named& member : members) all = std::max(all, member.need);
    members.clear();
  }
  std::sort(members.begin(), members.end(),
            [](const Named& a, const Named& b) { return a.name != b.name ? a.name < b.name : a.need > b.need; });
  const auto same_name = [](const Named& a, const Named& b) { return a.name == b.name; };
  members.erase(std::unique(members.begin(), members.end(), same_name), members.end());
}

}  // namespace capstan::json
