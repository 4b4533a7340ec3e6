#include "server/feed/part_capture.h"

#include "formats/feed/part_marks.h"
#include "server/eval/transaction_rows.h"

namespace capstan::backup {
namespace {

PartMark part_mark(PartMark::Step step, const TransactionId& id) { return {step, id.to_string(), id.home}; }

// Returns nullopt if the effect removes the row.
std::optional<std::string_view> row_written_by(const KeyEffect& effect) {
  for (const ElementEffect& element : effect.elements) {
    if (element.kind == ElementKind::kString && element.action == ElementEffect::Action::kPut) return element.value;
  }
  return std::nullopt;
}

std::optional<PartMark> mark_of_effect(const Record& record, const KeyEffect& effect) {
  using Step = PartMark::Step;
  const std::optional<TransactionRowName> name = TransactionRowName::decode(effect.key);
  if (!name) return std::nullopt;
  const std::optional<std::string_view> row = row_written_by(effect);
  if (name->kind == TransactionRowName::Kind::kPrepared)
    return part_mark(row ? Step::kPrepare : record.evaluated ? Step::kCommit : Step::kAbort, name->id);
  std::optional<DecisionRow> decision = row ? DecisionRow::decode(*row) : std::nullopt;
  if (!decision) return std::nullopt;
  PartMark mark = part_mark(Step::kDecision, name->id);
  mark.participants = std::move(decision->participants);
  return mark;
}

}  // namespace

void add_part_mark(const Record& record, std::string& changes) {
  for (const KeyEffect& effect : record.keys) {
    if (effect.database != kSystemDatabase) continue;
    if (const std::optional<PartMark> mark = mark_of_effect(record, effect)) return mark->encode(changes);
  }
}

void add_open_prepares(lmdb_store::Keyspace& keyspace, std::string& changes) {
  for (const TransactionRowName& row : transaction_rows(keyspace)) {
    if (row.kind == TransactionRowName::Kind::kPrepared) part_mark(PartMark::Step::kPrepare, row.id).encode(changes);
  }
}

}  // namespace capstan::backup
