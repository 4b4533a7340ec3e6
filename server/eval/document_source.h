// Gives formats/json/ the elements of a stored document.
#pragma once

#include <forward_list>

#include "formats/json/element_source.h"
#include "server/eval/evaluation_state.h"

namespace capstan {

// Chooses among siblings by lww, and decides nothing. The elements must not change while it is in use.
class DocumentSource : public json::ElementSource {
 public:
  // `elements` is nullptr for a missing key.
  DocumentSource(lmdb_store::ElementsReader* elements, const lmdb_store::LogDictionary& logs, const KeyRef& key)
      : key_(key), elements_(elements), logs_(logs) {}

  void expect_allocation(size_t bytes) override;
  std::optional<json::Stored> find(std::string_view id) override;
  bool contains(std::string_view id) override;
  void for_each_top_level(absl::FunctionRef<void(const json::Stored&)> visit) override;
  bool may_have_edits() override { return true; }
  uint64_t rank(std::string_view id) override;
  void walk(uint64_t rank, std::string_view prefix, absl::FunctionRef<bool(const json::Stored&)> visit) override;

  uint64_t edit_count();
  // Adds the edits within a top-level member or the root element, with all their versions.
  void copy_edits(std::string_view id, KeyState& out);

 protected:
  virtual Sibling choose(std::string_view id, const Versions& versions);
  // Reports the version that a read has got.
  virtual void note_read(Dot /*dot*/, Hlc /*written*/) {}

  const KeyRef key_;
  // Versions with this dot may still change, so they get no json::Stored::version.
  Dot unfinished_;
  MemoryMeter* memory_ = nullptr;  // if set, it is charged for the texts that are read

 private:
  json::Stored read(const lmdb_store::ElementView& element, std::string& scratch);

  lmdb_store::ElementsReader* const elements_;
  const lmdb_store::LogDictionary& logs_;
  std::forward_list<std::string> resolved_;
};

// A document as a command sees it, with the key's policy. It is valid until the command uses another key or writes.
class EvaluatedDocument final : public DocumentSource {
 public:
  // A key of another type counts as missing.
  EvaluatedDocument(EvaluationState& state, const KeyRef& key);

  bool may_have_edits() override { return may_have_edits_; }
  std::optional<json::DocumentVersion> version() const override { return version_; }
  // The compact text of the whole document.
  std::string text();
  // Visits those edits in a range of ranks that a copy of the key needs, until `visit` returns false. Returns the next
  // rank.
  uint64_t for_each_copied_edit(uint64_t first, uint64_t end, absl::FunctionRef<bool(const Element&)> visit);

 private:
  Sibling choose(std::string_view id, const Versions& versions) override;

  ConflictResolver& conflicts_;
  bool may_have_edits_ = false;
  std::optional<json::DocumentVersion> version_;
};

// The values of a top-level member or the root element, with the edits applied. The winner by lww comes last. Each
// earlier one has the next older sibling of every element, and the losing side of the conflicts between edits and text.
std::vector<Sibling> member_siblings(lmdb_store::ElementsReader& elements, const lmdb_store::LogDictionary& logs,
                                     const KeyRef& key, std::string_view id);

}  // namespace capstan
