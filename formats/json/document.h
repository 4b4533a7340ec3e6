// Reads a stored document as a tree. It finds each value in its parent's text, and then applies the edits at the
// value's address (elements.h). docs/internals/model.md, "JSON documents", has the rules. All methods may throw a
// Rejection.
#pragma once

#include <absl/container/inlined_vector.h>

#include <deque>
#include <string>

#include "formats/json/array_layout.h"
#include "formats/json/element_buffer.h"
#include "formats/json/elements.h"
#include "formats/json/text_reader.h"

namespace capstan::json {

// One value. A node follows the changes of its own value, but replacing a value invalidates the nodes inside it.
struct Node {
  Node* parent = nullptr;
  std::string_view key = {};  // a member's name, or an added item's slot
  Fragment original = {};     // the value in the parent's text, or in its own element
  uint32_t index = 0;         // of an item in the parent's text
  uint8_t depth = 0;
  bool is_item = false;

  // Document::open() sets the rest.
  bool has_edits = false;   // there are edits at its address or below
  bool is_implied = false;  // a concurrent write has removed the container, and edits within it have survived
  uint32_t generation = 0;
  uint32_t fingerprint = 0;  // in an item's address; computed on first use
  uint64_t position = 0;     // of a member, as in Override
  Fragment value = {};       // without the edits of its children
  EditList edits = {};       // known if the value or one around it was prefetched

  // Whether it is the root or a top-level member.
  bool is_element() const { return depth == 0 || (depth == 1 && !is_item); }
  std::string_view element_id() const { return depth == 0 ? kJsonRootId : key; }
  std::string slot() const { return key.empty() ? slot_at(index) : std::string(key); }
};

enum class Type : uint8_t { kNull, kBoolean, kInteger, kFloat, kString, kArray, kObject };
inline bool is_number(Type type) { return type == Type::kInteger || type == Type::kFloat; }
inline bool is_container(Type type) { return type >= Type::kArray; }
// As JSON.TYPE replies it.
std::string_view type_name(Type type);

struct ItemRange {
  size_t first = 0;
  size_t count = 0;
  size_t stride = 1;
};

class Document {
 public:
  // The node is valid during the call, unless keep() copies it.
  using Visitor = absl::FunctionRef<void(Node&)>;
  // Which side a read shows where an edit conflicts with a write of the text around it.
  enum class Side : uint8_t { kWinner, kLoser };

  Document(ElementSource& source, Budget& budget, Side side = Side::kWinner)
      : budget_(budget), elements_(source, budget), reader_(budget), side_(side) {}

  Node& root() { return root_; }
  // The root element or a top-level member.
  Node element(std::string_view id) { return id == kJsonRootId ? root_ : member(root_, id); }
  // Brings the node up to date. Only this reads a top-level member, so its siblings are no conflict before.
  Node& open(Node& node) { return node.generation == elements_.generation() ? node : resolve(node); }
  Type type(Node& node);
  // Whether `value` of the open node is its complete text.
  bool has_complete_text(Node& node);

  // Returns a node also for a missing member. It views the name.
  Node member(Node& object, std::string_view name);
  bool exists(Node& node);
  // Precondition: the index exists.
  Node item(Node& array, size_t index);
  // Precondition: the array is open.
  std::optional<Node> item_in_slot(Node& array, std::string_view slot);
  // Scalars have no children.
  size_t child_count(Node& node);
  void for_each_child(Node& node, Visitor visit);
  // Precondition: the indexes exist.
  void for_each_in(Node& array, ItemRange range, Visitor visit);
  // Call it before reading most of a value.
  void prefetch(Node& node);

  // --- the memory of nodes
  Node& keep(const Node& node);
  size_t kept_nodes() const { return nodes_.size(); }
  void free_nodes(size_t remaining) { nodes_.resize(remaining); }

  // --- edits
  std::string address(Node& node);
  ArrayLayout layout(Node& array);
  // Returns the items of the array's text that no cut has removed.
  TextRange uncut_items(Node& array);
  // Follows an edit's address, and leaves the rest of the id in `id`. The result may be a missing member. It stops
  // early where a concurrent write hides the edit.
  Node& locate(std::string_view& id);
  // Whether the edit has lost against a later write. A copy must leave it out, because copies have new timestamps.
  bool has_lost(std::string_view id);

  Budget& budget() { return budget_; }
  ElementBuffer& elements() { return elements_; }
  TextReader& reader() { return reader_; }

 private:
  using Keys = absl::InlinedVector<std::string_view, 4>;

  Node& resolve(Node& node);
  EditList edits_from_parent(Node& node);
  void apply_edits(Node& node);
  void apply_override(Node& node, const Stored& edit);
  void append_address(Node& node, std::string& out);
  uint32_t item_fingerprint(const Node& item, const std::string& step);
  Node child_of(Node& parent, Node child, bool may_have_edits);
  Edits edits_with(Node& node, std::string_view suffix);
  Keys edited_children(Node& node, Tag tag);
  void for_each_top_member(Visitor visit);
  void for_each_member(Node& object, Visitor visit);
  void for_each_item(Node& array, Visitor visit);

  Budget& budget_;
  ElementBuffer elements_;
  TextReader reader_;
  const Side side_;
  Node root_;
  std::deque<Node> nodes_;
  std::string step_;  // reused by edits_from_parent()
};

}  // namespace capstan::json
