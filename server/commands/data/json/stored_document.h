// The document of one of a command's keys. Nothing is written before write(), so a command that fails changes nothing.
// A command must be done with one document, up to prepare(), before it opens the next.
#pragma once

#include <string_view>

#include "formats/json/editor.h"
#include "formats/json/selection.h"
#include "server/commands/data/json/request.h"

namespace capstan::json {

class StoredDocument {
 public:
  StoredDocument(Request& request, size_t key_index);
  [[gnu::noinline]] ~StoredDocument();

  bool has_wrong_type() const { return stored_.lookup == Lookup::kWrongType; }
  // Call it before the methods below. It succeeds for a missing key too.
  bool check_type();
  bool exists() const { return stored_.lookup == Lookup::kFound || editor_.has_value(); }
  Document& tree() { return document_; }
  // A missing key has no matches.
  Matches find(const Path& path) { return exists() ? select(document_, path) : Matches(); }

  // The first change of a missing key must assign the root. See WriteOptions for `changes_once`.
  Editor& editor(bool changes_once = false);
  // Computes the elements to write.
  bool prepare();
  // Writes them and reports the event, unless nothing has changed.
  void write(std::string_view event);
  bool save(std::string_view event);

 private:
  Request& request_;
  const KeyRef key_;
  const CollectionRead stored_;
  EvaluatedDocument source_;
  Document document_;
  std::optional<Editor> editor_;
};

// A document with the matches of one path.
struct Target {
  explicit Target(Request& of, size_t key_index = 1) : request(of), document(of, key_index), tree(document.tree()) {}
  [[gnu::noinline]] ~Target();
  bool open(size_t path_index = 2);
  // For a command that makes one change at each match.
  Editor& editor() { return document.editor(matches.size() == 1); }

  Request& request;
  StoredDocument document;
  Document& tree;
  Path path;
  Matches matches;
};

}  // namespace capstan::json
