// Changes a document in its ElementBuffer. Every change inside a top-level member begins as an edit. finish() then
// frees hidden text: a single node rewrites the member, and a replicated shard compacts it. All methods may throw a
// Rejection.
#pragma once

#include <absl/container/btree_map.h>

#include <span>

#include "formats/json/document.h"
#include "formats/json/parser.h"

namespace capstan::json {

struct WriteOptions {
  LogId log;
  bool is_replicated = false;  // writes may be concurrent
  bool stores_edits = true;    // otherwise every changed member is rewritten
  bool changes_once = false;   // the command calls assign(), increment() or insert() once, and then uses no node
  size_t max_member_bytes = kMaxBytes;
  size_t room_for_edits = SIZE_MAX;  // in bytes; a member with many edits that do not fit is rewritten
};

// See base/mutant.h.
enum class EditorMutant {
  kNone,
  kNeverCompacts,  // hidden text stays, and a trim removes each item instead of cutting the array
};

class Editor {
 public:
  // `written` counts the new values of all documents of the command.
  Editor(Document& document, const WriteOptions& options, Size& written)
      : document_(document), elements_(document.elements()), options_(options), written_(written) {}

  // The node may be a missing member.
  void assign(Node& node, const NewValue& value);
  // Applies a merge patch (RFC 7396). The node may be a missing member.
  void merge(Node& node, const Value& patch);
  // Like assigning the sum, but it adds up with concurrent increments.
  void increment(Node& node, const Number& addend, const NewValue& sum);
  // Precondition: the node exists and is not the root.
  void remove(Node& node);
  void insert(Node& array, size_t index, std::span<const NewValue> values);
  // Keeps the items in [first, end).
  void trim(Node& array, size_t first, size_t end);

  // How many top-level members were added, less the removed ones. Nullopt after the root was replaced.
  std::optional<int64_t> added_top_members() const { return added_top_members_; }
  void finish();

 private:
  // What the command has done within a top-level member, or within a root that is no object.
  struct MemberChanges {
    size_t hidden_bytes = 0;
    size_t edits = 0;
    size_t edit_bytes = 0;
    // Of the last array from whose text an item was removed: the prefix of its removals, and the items in that text.
    std::string removals;
    uint32_t items_in_text = 0;
    TextRange uncut_items;
  };

  bool is_weak() const { return options_.is_replicated && !options_.log.agreed(); }
  // Whether to avoid rewrites. They assign the whole member, and so override concurrent writes within it.
  bool must_merge() const { return options_.is_replicated && options_.stores_edits; }
  bool may_cut() const;
  void make_room(const NewValue& value, unsigned depth);
  MemberChanges& changes_of(Node& node);
  bool splice(Node& node, std::string_view replaced, std::string_view text);
  void store_implied(Node& container);
  uint64_t take_position(std::string_view counter_id, uint64_t first);
  void count_edit(Node& node, std::string_view id);
  void put_edit(Node& node, std::string_view id, std::string_view bytes);
  void put_override(Node& node, std::string_view text, uint64_t position);
  void assign_root(std::string_view text);
  void assign_top_member(Node& node, std::string_view text);
  void erase_edits(Node& node);
  void note_removal(Node& array, MemberChanges& changes, std::string removals);
  void cut(Node& array, ArrayLayout::Boundary first, ArrayLayout::Boundary end);
  size_t bytes_of(Node& array, TextRange items);
  size_t max_assigned_bytes() const;
  bool assign_items(Node& array, ItemRange kept);
  void finish_member(Node& member, const MemberChanges& changes);
  void collect_garbage(Node& member, const MemberChanges& changes, uint64_t stored_edits);
  bool is_worth_freeing(int64_t garbage, size_t text_bytes, uint64_t edits) const;
  size_t free_garbage(Node& member);
  bool rewrite(Node& member, size_t max_bytes = kMaxBytes);

  Document& document_;
  ElementBuffer& elements_;
  const WriteOptions options_;
  Size& written_;
  std::optional<int64_t> added_top_members_ = 0;
  absl::btree_map<std::string_view, MemberChanges> changes_;  // by element id
};

}  // namespace capstan::json
