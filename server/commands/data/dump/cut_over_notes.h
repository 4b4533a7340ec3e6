// A shard's notes on the cut-overs of imports and exports. With them, capstan-admin refuses to overwrite a target that
// clients have written since its cut-over (docs/reference/migration.md, "After the cut-over"). Shard 0 also notes the
// time of the last backup here.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "server/eval/evaluation.h"

namespace capstan {

// In kStandbyDatabase, because a key in kFeedDatabase makes every command look for import marks.
inline constexpr std::string_view kCutOverNotesKey = "cut-overs";

class CutOverNotes {
 public:
  static CutOverNotes parse(std::string_view stored);
  // Includes pending changes. Returns nullopt if the row has to be fetched first.
  static std::optional<CutOverNotes> load(Evaluation& eval);

  const std::map<std::string, std::string, std::less<>>& all() const { return notes_; }
  // An empty text removes the note. A full list loses its first note.
  void set(std::string_view name, std::string_view text);
  void remove_with_prefix(std::string_view prefix);
  // Adds the notes to the record if they have changed.
  void save(Evaluation& eval) const;

 private:
  std::map<std::string, std::string, std::less<>> notes_;
  bool has_changed_ = false;
};

}  // namespace capstan
