#include "server/shard/transactions/large_guest.h"

#include "server/shard/transactions/key_copy.h"

namespace capstan {

bool LargeGuest::add(Evaluation& evaluation, std::string_view piece) {
  const std::optional<DecodedCopy> copy = DecodedCopy::of(piece);
  if (!copy || !lmdb_store::is_collection(copy->kind) || (pages_ && copy->kind != form_.kind)) return false;
  lmdb_store::Keyspace& keyspace = evaluation.keyspace();
  form_.kind = copy->kind;
  if (!pages_) pages_ = std::make_unique<lmdb_store::Collection>(keyspace.rows().store(), form_.kind, 0, 0);
  KeyEffect effect;
  effect.elements.reserve(copy->elements.size());
  for (const Element& element : copy->elements)
    effect.elements.push_back({.kind = form_.kind, .id = element.id, .value = element.value});
  const Record& record = evaluation.effects().record();
  lmdb_store::CollectionJoin(form_, *pages_, keyspace.logs(), 0, keyspace.meta().applied())
      .apply(effect, {record.dot, record.hlc, record.context}, Replay::kYes);
  return true;
}

ChangedCollection& LargeGuest::show(lmdb_store::Keyspace& keyspace) {
  ChangedCollection& view = view_.emplace(keyspace, 0);
  view.begin(form_);
  if (pages_) view.lay_over(*pages_, form_.count);
  return view;
}

}  // namespace capstan
