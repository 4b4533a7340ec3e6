// The part of a stored document that a command can reach. The command changes it in memory and marks its changes.
// Nothing is written before write(), so a command that fails changes nothing.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/commands/data/json/request.h"
#include "server/json/reach.h"
#include "server/json/selection.h"
#include "server/json/text.h"

namespace capstan::json {

class StoredDocument {
 public:
  StoredDocument(Request& request, size_t key_index);
  [[gnu::noinline]] ~StoredDocument();

  bool has_wrong_type() const { return stored_.lookup == Lookup::kWrongType; }
  bool exists() const { return stored_.lookup == Lookup::kFound || root_changed_; }

  // Call it once. It succeeds for a missing key too. A value of which only the existence is needed is loaded as null.
  bool load(Reach reach);
  Value& root() { return root_; }
  // A missing key has no matches.
  bool find(const Path& path, Matches& out);

  // --- changes
  // Marks a match that changes. A marked root replaces the whole document.
  void mark(const Match& match);
  void mark_member(std::string_view name);
  // A stored element that is only incremented adds up with concurrent increments. The match holds the sum.
  void mark_increment(const Match& match, const Number& addend);
  // Checks the limits before a copy of `value` is put at that depth.
  bool make_room(const Value& value, unsigned depth);
  // Counts a value that is about to be overwritten as free again.
  void release(const Value& value);

  // Computes the elements to write.
  bool prepare();
  // Writes them and reports the event, unless nothing is marked.
  void write(std::string_view event);
  bool save(std::string_view event);

 private:
  struct Increment {
    Number addend;
    std::string sum;
  };
  struct Mark {
    std::vector<Increment> increments;  // empty: the element is put or removed
    bool remains = false;
  };

  CollectionOperations& collections() { return request_.call.eval().collections(); }
  void for_each_id(absl::FunctionRef<void(std::string_view)> visit);
  bool load_value(std::string_view text, Need need, unsigned depth, Value& out);
  bool load_member(std::string_view name, std::string_view text, Need need);
  bool load_all(Need need);
  std::string_view element_of(const Match& match);
  bool prepare_root();
  bool prepare_members();
  bool prepare_value(std::string_view id, const Value& value, const Mark& mark);
  void put(std::string_view id, std::string value);
  void remove_if_stored(std::string_view id);

  Request& request_;
  KeyRef key_;
  CollectionRead stored_;
  Value root_;
  bool root_changed_ = false;
  std::map<std::string, Mark, std::less<>> marks_;  // by element id
  Elements puts_;
  std::vector<std::string> removals_;
};

// A document with the matches of one path.
struct Target {
  explicit Target(Request& of, size_t key_index = 1) : request(of), document(of, key_index) {}
  [[gnu::noinline]] ~Target();
  bool open(Use use, size_t path_index = 2);

  Request& request;
  StoredDocument document;
  Path path;
  Matches matches;
};

}  // namespace capstan::json
