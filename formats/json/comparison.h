// Compares values, for filters and JSON.ARRINDEX. All functions may throw a Rejection.
#pragma once

#include <absl/container/inlined_vector.h>

#include <span>
#include <string>

#include "formats/json/document.h"
#include "formats/json/value.h"

namespace capstan::json {

enum class Numbers : uint8_t { kByValue, kByTypeAndValue };
// Returns a text that exactly the equal values share. The order of members does not count.
std::string normal_form(Document& document, Node& node, Numbers numbers);

// The values on one side of a comparison. They are sorted, so comparing two lists is not quadratic.
class Operand {
 public:
  struct Item {
    Type type = Type::kNull;  // all numbers have kFloat
    long double number = 0;   // also of a boolean
    std::string text = {};    // of a string, or a container's normal form
    Node* container = nullptr;
  };

  explicit Operand(Document& document) : document_(document) {}

  // The node must outlive the operand.
  void add(Node& node);
  void add(Value scalar);
  std::span<const Item> items() const { return {items_.data(), items_.size()}; }

  // Both hold if they do for any pair. Only two numbers or two strings can be less.
  bool equals(Operand& other);
  bool is_less(Operand& other);

 private:
  void sort(bool with_containers);

  Document& document_;
  absl::InlinedVector<Item, 1> items_;
  bool has_containers_ = false;
  bool is_sorted_ = false;
  bool has_normal_forms_ = false;
};

}  // namespace capstan::json
