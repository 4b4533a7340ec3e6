#include "server/json/edits.h"

#include <algorithm>
#include <cmath>

namespace capstan::json {
namespace {

// A set of values by their addresses, from which values can only be taken.
class ValueSet {
 public:
  explicit ValueSet(const Matches& matches) : taken_(matches.size()) {
    for (const Match& match : matches) addresses_.push_back(address_of(*match.value));
    std::sort(addresses_.begin(), addresses_.end());
  }

  // Returns false if the value is not in the set.
  bool take(const Value& value) {
    const auto found = std::lower_bound(addresses_.begin(), addresses_.end(), address_of(value));
    if (found == addresses_.end() || *found != address_of(value)) return false;
    return std::exchange(taken_[found - addresses_.begin()], 1) == 0;
  }

  void take_descendants(const Value& value) {
    for (size_t i = 0; i < value.child_count(); ++i) {
      take(value.child(i));
      take_descendants(value.child(i));
    }
  }

 private:
  static uintptr_t address_of(const Value& value) { return reinterpret_cast<uintptr_t>(&value); }

  std::vector<uintptr_t> addresses_;
  std::vector<char> taken_;
};

void erase_children(Value& parent, ValueSet& erased) {
  if (Array* const array = parent.as<Array>())
    std::erase_if(*array, [&](const Value& element) { return erased.take(element); });
  if (Object* const object = parent.as<Object>())
    std::erase_if(*object, [&](const Member& member) { return erased.take(member.value); });
}

void erase_descendants(Value& parent, ValueSet& erased, Erase which) {
  for (size_t i = 0; i < parent.child_count(); ++i) erase_descendants(parent.child(i), erased, which);
  if (which == Erase::kAll || parent.is<Object>()) erase_children(parent, erased);
}

}  // namespace

std::vector<size_t> deepest_first(const Matches& matches) {
  std::vector<size_t> order(matches.size());
  for (size_t i = 0; i < matches.size(); ++i) order[i] = (kMaxDepth - matches[i].depth) * matches.size() + i;
  std::sort(order.begin(), order.end());
  for (size_t& rank : order) rank %= matches.size();
  return order;
}

void keep_outermost(Matches& matches) {
  if (matches.size() < 2) return;
  ValueSet remaining(matches);
  Matches outermost;
  for (std::vector<size_t> order = deepest_first(matches); !order.empty(); order.pop_back()) {
    const Match& match = matches[order.back()];
    if (!remaining.take(*match.value)) continue;
    remaining.take_descendants(*match.value);
    outermost.push_back(match);
  }
  matches = std::move(outermost);
}

void erase_matches(Value& root, const Matches& matches, Erase which) {
  ValueSet erased(matches);
  erase_descendants(root, erased, which);
}

void merge_patch(Value& target, const Value& patch, Budget& budget) {
  const Object* const changes = patch.as<Object>();
  if (changes == nullptr) {
    target = patch;
    return;
  }
  if (!target.is<Object>()) target = Value::of(Object());
  Object& object = *target.as<Object>();
  if (!spend_on_index(object, budget)) return;
  const MemberIndex index(object);
  Object added;
  Matches removed;
  for (const Member& change : *changes) {
    const std::optional<size_t> found = index.find(change.name);
    if (change.value.is_null()) {
      if (found) removed.push_back({&object[*found].value});
      continue;
    }
    if (!found) added.push_back({change.name, {}});
    merge_patch(found ? object[*found].value : added.back().value, change.value, budget);
  }
  ValueSet erased(removed);
  erase_children(target, erased);
  for (Member& member : added) object.push_back(std::move(member));
}

std::optional<Value> calculate(Arithmetic operation, const Value& a, const Value& b) {
  const bool adds = operation == Arithmetic::kAdd;
  if (const int64_t* x = a.as<int64_t>(), *y = b.as<int64_t>(); x != nullptr && y != nullptr) {
    int64_t exact = 0;
    if (!(adds ? __builtin_add_overflow(*x, *y, &exact) : __builtin_mul_overflow(*x, *y, &exact)))
      return Value::of(exact);
  }
  const auto x = static_cast<double>(a.number().value()), y = static_cast<double>(b.number().value());
  const double result = adds ? x + y : x * y;
  if (!std::isfinite(result)) return std::nullopt;
  return Value::of(result);
}

}  // namespace capstan::json
