#include "server/json/selection.h"

#include <algorithm>
#include <span>

namespace capstan::json {
namespace {

class Selection {
 public:
  Selection(Value& root, const Path& path, Budget& budget) : root_(root), path_(path), budget_(budget) {}

  Result<Matches> run(size_t segments) {
    Matches matches = follow(root_, std::span(path_.segments).first(segments));
    if (!step()) return invalid(budget_.exhausted() ? kTooMuchWork : kTooManyMatches);
    return matches;
  }

 private:
  using Kind = Expression::Kind;

  bool step() { return budget_.spend(1) && !too_many_; }

  static Match child_of(const Match& parent, size_t index) {
    return {&parent.value->child(index), parent.depth + 1,
            parent.depth == 0 ? static_cast<uint32_t>(index) : parent.top};
  }

  void add(const Match& parent, size_t index, Matches& out) {
    too_many_ |= out.size() == kMaxValues;
    if (step()) out.push_back(child_of(parent, index));
  }

  Matches follow(Value& start, std::span<const Segment> segments) {
    if (segments.empty()) return {Match{&start}};
    Matches matches, parents;
    apply(segments[0], {&start}, matches);
    for (size_t i = 1; i < segments.size() && !matches.empty(); ++i) {
      parents.swap(matches);
      matches.clear();
      for (const Match& parent : parents) apply(segments[i], parent, matches);
    }
    return matches;
  }

  // Descent uses no recursion, because nested filters would multiply its depth.
  void apply(const Segment& segment, Match parent, Matches& out) {
    for (Matches waiting; step(); waiting.pop_back()) {
      for (size_t i = 0; i < segment.selectors.size() && step(); ++i) pick(segment.selectors[i], parent, out);
      for (size_t i = segment.descends ? parent.value->child_count() : 0; i-- > 0 && step();) {
        if (parent.value->child(i).child_count() > 0) waiting.push_back(child_of(parent, i));
      }
      if (waiting.empty()) return;
      parent = waiting.back();
    }
  }

  void pick(const Selector& selector, const Match& parent, Matches& out) {
    if (selector.kind == Selector::Kind::kName) return pick_member(selector.name, parent, out);
    if (selector.kind == Selector::Kind::kIndex || selector.kind == Selector::Kind::kSlice)
      return pick_elements(selector, parent, out);
    for (size_t i = 0; i < parent.value->child_count() && step(); ++i) {
      if (selector.kind == Selector::Kind::kWildcard || holds(selector.filter, parent.value->child(i)))
        add(parent, i, out);
    }
  }

  void pick_member(std::string_view name, const Match& parent, Matches& out) {
    const Object* const object = parent.value->as<Object>();
    if (object == nullptr) return;
    size_t i = 0;
    while (i < object->size() && (*object)[i].name != name) ++i;
    budget_.spend_bytes((i + 1) * (8 + name.size()));
    if (i < object->size()) add(parent, i, out);
  }

  void pick_elements(const Selector& selector, const Match& parent, Matches& out) {
    const auto size = static_cast<int64_t>(parent.value->child_count());
    if (!parent.value->is<Array>() || size == 0 || selector.step == 0) return;
    const int64_t start = selector.start < 0 ? selector.start + size : selector.start;
    if (selector.kind == Selector::Kind::kIndex) {
      if (start >= 0 && start < size) add(parent, static_cast<size_t>(start), out);
      return;
    }
    const int64_t stride = std::clamp(selector.step, -size, size);
    const int64_t lowest = stride < 0 ? -1 : 0;
    const int64_t end = std::clamp(selector.end < 0 ? selector.end + size : selector.end, lowest, lowest + size);
    for (int64_t i = std::clamp(start, lowest, lowest + size); (stride < 0 ? i > end : i < end) && step(); i += stride)
      add(parent, static_cast<size_t>(i), out);
  }

  // --- filters

  Matches query(const Expression& expression, Value& current) {
    budget_.spend(1);
    return follow(expression.kind == Kind::kFromRoot ? root_ : current, expression.segments);
  }

  // Returns nullptr unless the operand has exactly one value.
  const Value* operand(size_t index, Value& current) {
    const Expression& expression = path_.expressions[index];
    if (expression.kind == Kind::kLiteral) return &expression.literal;
    const Matches matches = query(expression, current);
    return matches.size() == 1 ? matches[0].value : nullptr;
  }

  bool holds(size_t index, Value& current) {
    if (!step()) return false;
    const Expression& expression = path_.expressions[index];
    const Kind kind = expression.kind;
    if (kind == Kind::kFromCurrent || kind == Kind::kFromRoot) return !query(expression, current).empty();
    if (kind == Kind::kNot) return !holds(expression.operands[0], current);
    if (kind != Kind::kOr && kind != Kind::kAnd) return comparison_holds(expression, current);
    for (const size_t each : expression.operands) {
      if (holds(each, current) == (kind == Kind::kOr)) return kind == Kind::kOr;
    }
    return kind == Kind::kAnd;
  }

  bool comparison_holds(const Expression& expression, Value& current) {
    const Kind kind = expression.kind;
    const Value* const left = operand(expression.operands[0], current);
    const Value* const right = operand(expression.operands[1], current);
    if (left == nullptr || right == nullptr) return kind == Kind::kNotEqual;
    if (kind == Kind::kMatches)
      return matches_pattern(*left, *right, path_.expressions[expression.operands[1]].pattern);
    const std::partial_ordering order = compare(*left, *right, budget_);
    if (std::is_eq(order)) return kind == Kind::kEqual || kind == Kind::kLessOrEqual || kind == Kind::kGreaterOrEqual;
    if (kind == Kind::kLess || kind == Kind::kLessOrEqual) return std::is_lt(order);
    if (kind == Kind::kGreater || kind == Kind::kGreaterOrEqual) return std::is_gt(order);
    return kind == Kind::kNotEqual;
  }

  bool matches_pattern(const Value& text, const Value& source, const std::optional<Pattern>& compiled) {
    if (!text.is<std::string>() || !source.is<std::string>()) return false;
    const std::string_view subject = *text.as<std::string>();
    if (compiled) return compiled->search(subject, budget_);
    if (std::exchange(last_source_, &source) != &source)
      last_pattern_ = Pattern::compile(*source.as<std::string>(), budget_);
    return last_pattern_ && last_pattern_->search(subject, budget_);
  }

  Value& root_;
  const Path& path_;
  Budget& budget_;
  bool too_many_ = false;
  // The last regular expression that came from the document.
  const Value* last_source_ = nullptr;
  std::optional<Pattern> last_pattern_;
};

}  // namespace

Result<Matches> select(Value& root, const Path& path, Budget& budget) {
  return Selection(root, path, budget).run(path.segments.size());
}

Result<Matches> select_parents(Value& root, const Path& path, Budget& budget) {
  return Selection(root, path, budget).run(path.segments.size() - 1);
}

}  // namespace capstan::json
