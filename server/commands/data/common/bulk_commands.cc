#include "server/commands/data/common/bulk_commands.h"

#include "server/commands/data/common/collection.h"

namespace capstan {
namespace {

// Does one run's work. Returns the writer when it can commit, and nullptr if the command must pause.
BulkWriter* advance_bulk_write(SlicedRun& run, SliceReader read) {
  SlicedResult* const result = run.advance([&](SlicedResult& so_far, Slice slice) {
    for (const Element& element : read(slice)) so_far.bulk_writer()->add(element);
    return !slice.is_last();
  });
  return result != nullptr ? result->bulk_writer() : nullptr;
}

void remove_all(Evaluation& evaluation, const KeyRef& key, ElementKind kind, std::string_view event) {
  evaluation.keys().remove(key);
  evaluation.notifier().notify(event_class(kind), event, key);
  evaluation.notifier().notify(EventClass::kGeneric, "del", key);
}

// A long element counts as several. The middle one serves as the sample.
uint64_t work_of_copy(Call& call, const KeyRef& key, ElementKind kind, uint64_t size) {
  constexpr uint64_t kBytesPerElement = 256;
  constexpr uint64_t kFewElements = 16;
  if (size < kFewElements || kind == ElementKind::kScore) return size;
  const Element sample = call.eval().collections().at(key, size / 2);
  return size * (1 + (sample.id.size() + sample.value.size()) / kBytesPerElement);
}

}  // namespace

Outcome store_result(Call& call, const SlicedInput& input, const KeyRef& key, ElementKind kind, std::string_view event,
                     SliceReader read) {
  if (SlicedRun run{call, input, BulkTarget{key, kind}}) {
    BulkWriter* const writer = advance_bulk_write(run, read);
    return writer != nullptr ? store_staged(call, *writer, key, kind, event) : run.pause();
  }
  const std::vector<Element> elements = read({});
  store_elements(call, key, kind, elements, event);
  call.reply().integer(static_cast<int64_t>(elements.size()));
  return Outcome::kDone;
}

Outcome store_staged(Call& call, BulkWriter& writer, const KeyRef& key, ElementKind kind, std::string_view event) {
  if (writer.elements() == 0) {
    store_elements(call, key, kind, {}, event);
  } else {
    writer.commit(call.eval());
    call.eval().notifier().notify(event_class(kind), event, key);
  }
  call.reply().integer(static_cast<int64_t>(writer.elements()));
  return Outcome::kDone;
}

void remove_staged(Call& call, BulkWriter& writer, const KeyRef& key, ElementKind kind, uint64_t size,
                   std::string_view event) {
  if (writer.elements() == 0) return;
  if (writer.elements() == size) return remove_all(call.eval(), key, kind, event);
  writer.commit(call.eval());
  call.eval().notifier().notify(event_class(kind), event, key);
}

Outcome copy_key(Call& call, const KeyRef& from, const KeyRef& to) {
  Evaluation& evaluation = call.eval();
  const ElementKind kind = *evaluation.keys().kind(from);
  const uint64_t size = kind == ElementKind::kString ? 0 : evaluation.collections().find(from, kind).size;
  const auto copy_at_once = [&] {
    evaluation.keys().copy(from, to);
    return Outcome::kDone;
  };
  if (size == 0) return copy_at_once();
  SlicedRun run(call, {{{from, size}}, work_of_copy(call, from, kind, size)}, BulkTarget{to, kind});
  if (!run) return copy_at_once();
  BulkWriter* const writer = advance_bulk_write(run, [&](Slice slice) {
    std::vector<Element> elements;
    const auto add = [&](const Element& element) {
      elements.push_back({evaluation.keep(element.id), evaluation.keep(element.value), element.expire_at_ms});
    };
    ordered_by_id(kind) ? for_each_in_slice(call, from, {0, size}, slice, add)
                        : for_each_in_slice(call, from, slice, add);
    if (kind != ElementKind::kJson) return elements;
    std::erase_if(elements, [](const Element& element) { return is_json_edit(element.id); });
    EvaluatedDocument document = evaluation.document(from);
    const RankRange edits = part_of({0, document.edit_count()}, slice);
    document.for_each_copied_edit(edits.first, edits.first + edits.count, [&](const Element& edit) {
      add(edit);
      return true;
    });
    return elements;
  });
  if (writer == nullptr) return run.pause();
  const int64_t expire_at_ms = evaluation.keys().expire_at_ms(from);
  evaluation.keys().remove(to);  // the copy is reported as a new key
  writer->commit(evaluation);
  if (expire_at_ms != kNeverExpires && !evaluation.conflicts().refused())
    evaluation.keys().set_expiry(to, expire_at_ms);
  return Outcome::kDone;
}

Outcome remove_ranges(Call& call, const KeyRef& key, ElementKind kind, std::span<const RankRange> ranges,
                      std::string_view event) {
  Evaluation& evaluation = call.eval();
  const uint64_t size = evaluation.collections().find(key, kind).size;
  uint64_t count = 0;
  for (const RankRange& range : ranges) count += range.count;
  const auto read = [&](Slice slice) {
    std::vector<Element> ids;
    const auto add = [&](const Element& element) { ids.push_back({evaluation.keep(element.id), {}}); };
    for (const RankRange& range : ranges) for_each_in_slice(call, key, range, slice, add);
    return ids;
  };
  if (count == size) {
    remove_all(evaluation, key, kind, event);
    return Outcome::kDone;
  }
  if (SlicedRun run{call, {{{key, size}}, count}, BulkTarget{key, kind, BulkAction::kRemove}}) {
    BulkWriter* const writer = advance_bulk_write(run, read);
    if (writer == nullptr) return run.pause();
    if (writer->elements() > 0) writer->commit(evaluation);
  } else {
    absl::InlinedVector<std::string_view, 8> ids;
    for (const Element& element : read({})) ids.push_back(element.id);
    evaluation.collections().remove(key, kind, ids);
  }
  evaluation.notifier().notify(event_class(kind), event, key);
  return Outcome::kDone;
}

std::optional<Outcome> pop_in_slices(Call& call, const LargePop& pop,
                                     absl::FunctionRef<void(Slice, ElementVisitor)> select,
                                     absl::FunctionRef<void()> write_head, ElementVisitor write) {
  if (pop.count <= 1 || pop.count <= SlicedCommand::threshold(call)) return std::nullopt;
  // Removing the whole key needs no bulk write.
  const bool all = pop.count == pop.size;
  SlicedRun run(call, {{{pop.key, pop.size}}, pop.count},
                all ? std::nullopt : std::optional(BulkTarget{pop.key, pop.kind, BulkAction::kRemove}));
  if (!run) return std::nullopt;
  SlicedResult* const result = run.advance([&](SlicedResult& so_far, Slice slice) {
    so_far.append(call, [&] {
      select(slice, [&](const Element& element) {
        write(element);
        if (!all) so_far.bulk_writer()->add({element.id, {}});
      });
    });
    return !slice.is_last();
  });
  if (result == nullptr) return run.pause();
  all ? remove_all(call.eval(), pop.key, pop.kind, pop.event)
      : remove_staged(call, *result->bulk_writer(), pop.key, pop.kind, pop.size, pop.event);
  write_head();
  result->send(call);
  return Outcome::kDone;
}

}  // namespace capstan
