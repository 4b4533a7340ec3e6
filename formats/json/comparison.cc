#include "formats/json/comparison.h"

#include <algorithm>
#include <cmath>
#include <tuple>

#include "formats/json/text.h"

namespace capstan::json {
namespace {

bool precedes(const Operand::Item& a, const Operand::Item& b) {
  return std::tie(a.type, a.number, a.text) < std::tie(b.type, b.number, b.text);
}

std::string normal_float(std::string_view text, double number, Numbers numbers) {
  if (numbers == Numbers::kByTypeAndValue) return std::string(number == 0 ? "0.0" : text);
  if (number != std::trunc(number) || number < -0x1p63 || number >= 0x1p64) return std::string(text);
  return number < 0 ? std::to_string(static_cast<int64_t>(number)) : std::to_string(static_cast<uint64_t>(number));
}

}  // namespace

std::string normal_form(Document& document, Node& node, Numbers numbers) {
  const Type type = document.type(node);
  std::string form;
  if (type == Type::kFloat) {
    form = normal_float(node.value.text, static_cast<double>(scalar_of(document, node).number().value_or(0)), numbers);
  } else if (is_container(type)) {
    std::vector<std::string> children;
    document.for_each_child(node, [&](Node& child) {
      children.push_back((child.is_item ? "" : escaped(child.key) + '"') + normal_form(document, child, numbers));
    });
    if (type == Type::kObject) std::ranges::sort(children);
    form = type == Type::kObject ? "{" : "[";
    for (const std::string& child : children) form.append(std::to_string(child.size())).append(":").append(child);
  } else {
    form = node.value.text;
  }
  document.budget().charge(1 + form.size() / 16);
  return form;
}

void Operand::add(Node& node) {
  const Type type = document_.type(node);
  if (!is_container(type)) return add(scalar_of(document_, node));
  items_.push_back({.type = type, .container = &node});
  has_containers_ = true;
}

void Operand::add(Value scalar) {
  Item& item = items_.emplace_back();
  if (const auto number = scalar.number()) item = {Type::kFloat, *number};
  if (const bool* const flag = scalar.as<bool>()) item = {Type::kBoolean, *flag ? 1.0L : 0.0L};
  if (std::string* const text = scalar.as<std::string>()) item = {Type::kString, 0, std::move(*text)};
}

// Containers are read only if the other side has some too.
void Operand::sort(bool with_containers) {
  if (with_containers && !std::exchange(has_normal_forms_, true)) {
    for (Item& item : items_) {
      if (item.container != nullptr) item.text = normal_form(document_, *item.container, Numbers::kByValue);
    }
    is_sorted_ = false;
  }
  if (!std::exchange(is_sorted_, true)) std::sort(items_.begin(), items_.end(), precedes);
}

bool Operand::equals(Operand& other) {
  if (items_.size() > other.items_.size()) return other.equals(*this);
  sort(has_containers_ && other.has_containers_);
  other.sort(has_containers_ && other.has_containers_);
  return std::ranges::any_of(items_, [&](const Item& item) {
    return std::binary_search(other.items_.begin(), other.items_.end(), item, precedes);
  });
}

bool Operand::is_less(Operand& other) {
  sort(false);
  other.sort(false);
  for (const Type type : {Type::kFloat, Type::kString}) {
    const Item* const least = std::ranges::lower_bound(items_, type, {}, &Item::type);
    const Item* const end = std::ranges::upper_bound(other.items_, type, {}, &Item::type);
    if (least == items_.end() || end == other.items_.begin() || least->type != type || end[-1].type != type) continue;
    if (precedes(*least, end[-1])) return true;
  }
  return false;
}

}  // namespace capstan::json
