#include "server/commands/data/dump/cut_over_notes.h"

namespace capstan {

std::optional<CutOverNotes> CutOverNotes::load(Evaluation& eval) {
  const KeyRef key(kStandbyDatabase, kCutOverNotesKey);
  if (!eval.strings().resident(key)) return std::nullopt;
  const StringRead stored = eval.strings().get(key);
  eval.lookups().take();  // no user's key
  return parse(stored.value);
}

CutOverNotes CutOverNotes::parse(std::string_view stored) {
  CutOverNotes notes;
  for (Decoder in(stored); in.remaining() > 0;) {
    const std::string_view name = in.bytes();
    notes.notes_.emplace(name, in.bytes());
  }
  return notes;
}

void CutOverNotes::set(std::string_view name, std::string_view text) {
  constexpr size_t kMaxNotes = 256;
  has_changed_ |= notes_.erase(std::string(name)) != 0 || !text.empty();
  if (text.empty()) return;
  if (notes_.size() >= kMaxNotes) notes_.erase(notes_.begin());
  notes_.emplace(name, text);
}

void CutOverNotes::remove_with_prefix(std::string_view prefix) {
  has_changed_ |= std::erase_if(notes_, [prefix](const auto& note) { return note.first.starts_with(prefix); }) != 0;
}

void CutOverNotes::save(Evaluation& eval) const {
  if (!has_changed_) return;
  if (notes_.empty()) return eval.effects().remove(kStandbyDatabase, kCutOverNotesKey);
  std::string bytes;
  Encoder out(bytes);
  for (const auto& [name, text] : notes_) {
    out.bytes(name);
    out.bytes(text);
  }
  eval.effects().element(kStandbyDatabase, kCutOverNotesKey, {.value = eval.effects().keep(bytes)});
}

}  // namespace capstan
