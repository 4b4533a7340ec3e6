#include "formats/json/selection.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <map>
#include <span>
#include <tuple>

#include "formats/json/comparison.h"

namespace capstan::json {
namespace {

bool may_pick_twice(const Segment& segment) {
  if (segment.selectors.size() < 2) return false;
  absl::flat_hash_set<std::string_view> names;
  return std::ranges::any_of(segment.selectors, [&names](const Selector& each) {
    return each.kind != Selector::Kind::kName || !names.insert(each.name).second;
  });
}

// Whether a value can match several times. The number of matches may then grow exponentially with the path's length.
bool may_repeat(std::span<const Segment> segments) {
  return std::ranges::count_if(segments, &Segment::descends) > 1 || std::ranges::any_of(segments, may_pick_twice);
}

class Selection {
 public:
  Selection(Document& document, const Path& path)
      : document_(document), path_(path), results_(path.expressions.size()) {
    const auto repeats = [](const Expression& each) { return may_repeat(each.segments); };
    has_repeats_ = may_repeat(path.segments) || std::ranges::any_of(path.expressions, repeats);
  }

  Matches follow(Node& start, std::span<const Segment> segments) {
    if (has_repeats_) return follow_with_repeats(start, segments);
    Matches matches{&start}, parents;
    for (size_t i = 0; i < segments.size() && !matches.empty(); ++i) {
      parents.swap(matches);
      matches.clear();
      for (Node* const parent : parents) apply(segments[i], *parent, matches);
    }
    return matches;
  }

 private:
  using Kind = Expression::Kind;
  // It is used again if the expression does not depend on the candidate.
  struct LastResult {
    std::optional<bool> holds;
    std::optional<Operand> values;
  };

  // By parent, key and index.
  using SharedNodes = absl::flat_hash_map<std::tuple<Node*, std::string_view, uint32_t>, Node*>;

  void add(const Node& node, Matches& out) {
    if (out.size() == kMaxValues) reject(kTooManyMatches);
    if (shared_nodes_ == nullptr) return out.push_back(&document_.keep(node));
    Node*& shared = (*shared_nodes_)[{node.parent, node.key, node.index}];
    if (shared == nullptr) shared = &document_.keep(node);
    out.push_back(shared);
  }

  // All matches of a value share one node. A filter frees its nodes, so each of its queries has its own table.
  Matches follow_with_repeats(Node& start, std::span<const Segment> segments) {
    SharedNodes nodes;
    SharedNodes* const outer = std::exchange(shared_nodes_, &nodes);
    Matches matches{&start};
    for (size_t i = 0; i < segments.size() && !matches.empty(); ++i) matches = apply_once_each(segments[i], matches);
    shared_nodes_ = outer;
    return matches;
  }

  // Visits each distinct parent once, and counts the result before it builds it.
  Matches apply_once_each(const Segment& segment, const Matches& parents) {
    Matches found;
    absl::flat_hash_map<Node*, std::pair<size_t, size_t>> ranges;  // in `found`
    size_t total = 0;
    for (Node* const parent : parents) {
      const auto [range, is_new] = ranges.try_emplace(parent, found.size(), 0);
      auto& [first, count] = range->second;
      if (is_new) {
        apply(segment, *parent, found);
        count = found.size() - first;
      } else {
        document_.budget().charge(1 + count);
      }
      total += count;
      if (total > kMaxValues) reject(kTooManyMatches);
    }
    if (total == found.size()) return found;
    Matches all;
    all.reserve(total);
    for (Node* const parent : parents) {
      const auto [first, count] = ranges[parent];
      all.insert(all.end(), found.begin() + first, found.begin() + first + count);
    }
    return all;
  }

  // Descent uses no recursion, because nested filters would multiply its depth.
  void apply(const Segment& segment, Node& start, Matches& out) {
    if (segment.descends) document_.prefetch(start);
    for (Matches waiting{&start}; !waiting.empty();) {
      Node& parent = *waiting.back();
      waiting.pop_back();
      for (const Selector& selector : segment.selectors) pick(selector, parent, out);
      if (!segment.descends) return;
      const size_t earlier = waiting.size();
      document_.for_each_child(parent, [&](Node& child) {
        if (is_container(document_.type(child))) add(child, waiting);
      });
      std::reverse(waiting.begin() + earlier, waiting.end());
    }
  }

  void pick(const Selector& selector, Node& parent, Matches& out) {
    document_.budget().charge(1);
    const Type type = document_.type(parent);
    if (selector.kind == Selector::Kind::kName) {
      if (type != Type::kObject) return;
      if (Node child = document_.member(parent, selector.name); document_.exists(child)) return add(child, out);
      if (selector.has_tilde_suffix) refuse_keys_operator(parent, selector.name);
    } else if (selector.kind == Selector::Kind::kIndex || selector.kind == Selector::Kind::kSlice) {
      if (type == Type::kArray) pick_items(selector, parent, out);
    } else {
      document_.for_each_child(parent, [&](Node& child) {
        if (selector.kind == Selector::Kind::kWildcard || passes(selector.filter, child)) add(child, out);
      });
    }
  }

  // `.a~` is a name in Redis 8.8, and lists the names in the object `a` in Redis 8.10. No match would mislead there.
  void refuse_keys_operator(Node& parent, std::string_view name) {
    Node operand = document_.member(parent, name.substr(0, name.size() - 1));
    if (document_.type(operand) == Type::kObject)
      reject("ERR the JSONPath operator ~ is not supported; use JSON.OBJKEYS, or quote a name that ends in ~");
  }

  void pick_items(const Selector& selector, Node& array, Matches& out) {
    const auto size = static_cast<int64_t>(document_.child_count(array));
    if (size == 0 || selector.step == 0) return;
    const int64_t start = selector.start < 0 ? selector.start + size : selector.start;
    if (selector.kind == Selector::Kind::kIndex) {
      if (start >= 0 && start < size) add(document_.item(array, static_cast<size_t>(start)), out);
      return;
    }
    const int64_t stride = std::clamp(selector.step, -size, size);
    const int64_t lowest = stride < 0 ? -1 : 0;
    const int64_t first = std::clamp(start, lowest, lowest + size);
    const int64_t end = std::clamp(selector.end < 0 ? selector.end + size : selector.end, lowest, lowest + size);
    const size_t earlier = out.size();
    const int64_t count = (end - first + stride + (stride < 0 ? 1 : -1)) / stride;
    if (count <= 0) return;
    const ItemRange range{static_cast<size_t>(std::min(first, first + (count - 1) * stride)),
                          static_cast<size_t>(count), static_cast<size_t>(std::abs(stride))};
    document_.for_each_in(array, range, [&](Node& item) { add(item, out); });
    if (stride < 0) std::reverse(out.begin() + earlier, out.end());
  }

  // --- filters

  bool passes(size_t filter, Node& candidate) {
    const size_t kept = document_.kept_nodes();
    const bool result = holds(filter, candidate);
    document_.free_nodes(std::max(kept, constant_nodes_));
    return result;
  }

  Matches query(const Expression& expression, Node& current) {
    return follow(expression.kind == Kind::kFromRoot ? document_.root() : current, expression.segments);
  }

  bool holds(size_t index, Node& current) {
    document_.budget().charge(1);
    std::optional<bool>& known = results_[index].holds;
    if (!known || !path_.expressions[index].is_constant) known = test(path_.expressions[index], current);
    return *known;
  }

  bool test(const Expression& expression, Node& current) {
    const Kind kind = expression.kind;
    if (expression.is_query()) return !query(expression, current).empty();
    if (kind == Kind::kNot) return !holds(expression.operands[0], current);
    if (kind != Kind::kOr && kind != Kind::kAnd) return comparison_holds(expression, current);
    for (const size_t each : expression.operands) {
      if (holds(each, current) == (kind == Kind::kOr)) return kind == Kind::kOr;
    }
    return kind == Kind::kAnd;
  }

  // The result is valid until the expression is evaluated again.
  Operand& values(size_t index, Node& current) {
    const Expression& expression = path_.expressions[index];
    std::optional<Operand>& result = results_[index].values;
    if (result && expression.is_constant) return *result;
    compute(expression, current, result.emplace(document_));
    if (expression.is_constant) constant_nodes_ = document_.kept_nodes();
    return *result;
  }

  void compute(const Expression& expression, Node& current, Operand& out) {
    if (expression.kind == Kind::kLiteral) return out.add(expression.literal);
    if (expression.kind == Kind::kLength) return add_lengths(values(expression.operands[0], current), out);
    const Matches matches =
        query(expression.is_query() ? expression : path_.expressions[expression.operands[0]], current);
    if (expression.kind == Kind::kCount) return out.add(Value::of<int64_t>(std::ssize(matches)));
    if (expression.kind == Kind::kValue && matches.size() != 1) return;
    for (Node* const match : matches) out.add(*match);
  }

  void add_lengths(const Operand& of, Operand& out) {
    const auto begins_character = [](char c) { return (c & 0xc0) != 0x80; };
    for (const Operand::Item& item : of.items()) {
      if (item.type == Type::kString) out.add(Value::of<int64_t>(std::ranges::count_if(item.text, begins_character)));
      if (item.container != nullptr) out.add(Value::of(static_cast<int64_t>(document_.child_count(*item.container))));
    }
  }

  bool comparison_holds(const Expression& expression, Node& current) {
    const Kind kind = expression.kind;
    const Expression& first = path_.expressions[expression.operands[0]];
    const Expression& second = path_.expressions[expression.operands[1]];
    Operand& left = values(expression.operands[0], current);
    Operand& right = values(expression.operands[1], current);
    if (kind == Kind::kMatches) return matches_pattern(expression, left, right);
    if ((kind == Kind::kLess || kind == Kind::kLessOrEqual) && left.is_less(right)) return true;
    if ((kind == Kind::kGreater || kind == Kind::kGreaterOrEqual) && right.is_less(left)) return true;
    if (kind == Kind::kLess || kind == Kind::kGreater) return false;
    // In RFC 9535 two missing values are equal. In Redis two paths without a match are not.
    const bool both_missing = left.items().empty() && right.items().empty() && !(first.is_query() && second.is_query());
    return (both_missing || left.equals(right)) != (kind == Kind::kNotEqual);
  }

  bool matches_pattern(const Expression& expression, const Operand& texts, const Operand& sources) {
    for (const Operand::Item& source : sources.items()) {
      document_.budget().charge(1 + texts.items().size());
      if (source.type != Type::kString) continue;
      const std::optional<Pattern>& pattern =
          expression.pattern ? expression.pattern : compiled(source.text, expression.dialect);
      const auto matches = [&](const Operand::Item& item) {
        return item.type == Type::kString && pattern->matches(item.text, document_.budget());
      };
      if (pattern && std::ranges::any_of(texts.items(), matches)) return true;
    }
    return false;
  }

  const std::optional<Pattern>& compiled(const std::string& source, Pattern::Dialect dialect) {
    constexpr size_t kMostCached = 64;
    if (patterns_.size() > kMostCached) patterns_.clear();
    const auto [found, is_new] = patterns_.try_emplace({source.substr(0, kMaxPatternBytes + 1), dialect});
    if (is_new) found->second = Pattern::compile(source, dialect, document_.budget());
    return found->second;
  }

  Document& document_;
  const Path& path_;
  bool has_repeats_ = false;
  SharedNodes* shared_nodes_ = nullptr;  // of the innermost follow_with_repeats()
  std::vector<LastResult> results_;      // by expression
  size_t constant_nodes_ = 0;            // constants may refer to the document's nodes up to here
  std::map<std::pair<std::string, Pattern::Dialect>, std::optional<Pattern>> patterns_;  // those from the document
};

}  // namespace

Matches select(Document& document, const Path& path) {
  return Selection(document, path).follow(document.root(), path.segments);
}

Matches select_parents(Document& document, const Path& path) {
  return Selection(document, path).follow(document.root(), std::span(path.segments).first(path.segments.size() - 1));
}

std::vector<size_t> deepest_first(const Matches& matches) {
  std::vector<size_t> order(matches.size());
  for (size_t i = 0; i < matches.size(); ++i) order[i] = (kMaxDepth - matches[i]->depth) * matches.size() + i;
  std::sort(order.begin(), order.end());
  for (size_t& rank : order) rank %= matches.size();
  return order;
}

void keep_outermost(Document& document, const Path& path, Matches& matches) {
  const auto may_overlap = [](const Segment& segment) { return segment.descends || segment.selectors.size() > 1; };
  if (matches.size() < 2 || std::ranges::none_of(path.segments, may_overlap)) return;
  std::vector<std::pair<std::string, Node*>> by_address;
  for (Node* const match : matches) by_address.emplace_back(document.address(*match), match);
  std::sort(by_address.begin(), by_address.end());
  matches.clear();
  std::string_view outer;
  for (const auto& [address, match] : by_address) {
    if (!matches.empty() && address.starts_with(outer)) continue;
    outer = address;
    matches.push_back(match);
  }
}

}  // namespace capstan::json
