#include "server/commands/data/bulk_commands.h"

#include "server/commands/data/collection.h"
#include "server/eval/bulk_writer.h"

namespace capstan {
namespace {

struct BulkTarget {
  KeyRef key;
  ElementKind kind;
  BulkAction action = BulkAction::kReplace;
};

struct BulkResult final : CommandState {
  BulkResult(const BulkTarget& target, uint64_t chunk_elements)
      : writer(target.key, target.kind, target.action, chunk_elements) {}
  BulkWriter* bulk_writer() override { return &writer; }

  BulkWriter writer;
};

SlicedCommand* resume_bulk_write(Call& call, const SlicedInput& input) {
  return BulkWriter::is_available(call.eval()) ? SlicedCommand::resume(call, input) : nullptr;
}

// Does one run's work. Returns the writer when it can commit, and nullptr if the command must pause.
BulkWriter* advance_bulk_write(Call& call, SlicedCommand& command, const BulkTarget& target, SliceReader read) {
  if (!command.is_ready()) return nullptr;
  BulkWriter& writer = command.result<BulkResult>(target, SlicedCommand::slice_elements(call)).writer;
  if (!writer.claim(call.eval())) return nullptr;
  if (!writer.is_intact(call.eval())) {
    command.restart();
  } else if (writer.is_full()) {
    writer.request_staging(call.eval());
  } else if (command.has_slices()) {
    for (const Element& element : read(command.take_slice())) writer.add(element);
  } else if (writer.prepare_commit(call.eval())) {
    command.finish(call);
    return &writer;
  }
  return nullptr;
}

// A long element counts as several. The middle one serves as the sample.
uint64_t work_of_copy(Call& call, const KeyRef& key, ElementKind kind, uint64_t size) {
  constexpr uint64_t kBytesPerElement = 256;
  constexpr uint64_t kFewElements = 16;
  if (size < kFewElements || kind == ElementKind::kScore) return size;
  const Element sample = call.eval().element_at(key, size / 2);
  return size * (1 + (sample.id.size() + sample.value.size()) / kBytesPerElement);
}

}  // namespace

Outcome store_result(Call& call, const SlicedInput& input, const KeyRef& key, ElementKind kind, std::string_view event,
                     SliceReader read) {
  SlicedCommand* const command = resume_bulk_write(call, input);
  BulkWriter* const writer = command != nullptr ? advance_bulk_write(call, *command, {key, kind}, read) : nullptr;
  if (command != nullptr && writer == nullptr) return command->pause(call);
  if (writer != nullptr && writer->elements() > 0) {
    writer->commit(call.eval());
    call.eval().notify(event_class(kind), event, key);
    call.reply().integer(static_cast<int64_t>(writer->elements()));
    return Outcome::kDone;
  }
  const std::vector<Element> elements = command == nullptr ? read({}) : std::vector<Element>();
  store_elements(call, key, kind, elements, event);
  call.reply().integer(static_cast<int64_t>(elements.size()));
  return Outcome::kDone;
}

Outcome copy_key(Call& call, const KeyRef& from, const KeyRef& to) {
  Evaluation& evaluation = call.eval();
  const ElementKind kind = *evaluation.kind(from);
  const uint64_t size = kind == ElementKind::kString ? 0 : evaluation.collection(from, kind).size;
  SlicedCommand* const command =
      size == 0 ? nullptr : resume_bulk_write(call, {{{from, size}}, work_of_copy(call, from, kind, size)});
  if (command == nullptr) return evaluation.copy(from, to) == Lookup::kFound ? Outcome::kDone : Outcome::kFetch;
  BulkWriter* const writer = advance_bulk_write(call, *command, {to, kind}, [&](Slice slice) {
    std::vector<Element> elements;
    const auto add = [&](const Element& element) {
      elements.push_back({evaluation.keep(element.id), evaluation.keep(element.value)});
    };
    ordered_by_id(kind) ? for_each_in_slice(call, from, {0, size}, slice, add)
                        : for_each_in_slice(call, from, slice, add);
    return elements;
  });
  if (writer == nullptr) return command->pause(call);
  const int64_t expire_at_ms = evaluation.expire_at_ms(from);
  evaluation.remove(to);  // the copy is reported as a new key
  writer->commit(evaluation);
  if (expire_at_ms != kNeverExpires && !evaluation.conflicts().refused()) evaluation.set_expiry(to, expire_at_ms);
  return Outcome::kDone;
}

Outcome remove_ranges(Call& call, const KeyRef& key, ElementKind kind, std::span<const RankRange> ranges,
                      std::string_view event) {
  Evaluation& evaluation = call.eval();
  const uint64_t size = evaluation.collection(key, kind).size;
  uint64_t count = 0;
  for (const RankRange& range : ranges) count += range.count;
  const auto read = [&](Slice slice) {
    std::vector<Element> ids;
    const auto add = [&](const Element& element) { ids.push_back({evaluation.keep(element.id), {}}); };
    for (const RankRange& range : ranges) for_each_in_slice(call, key, range, slice, add);
    return ids;
  };
  if (count == size) {
    evaluation.remove(key);
  } else if (SlicedCommand* const command = resume_bulk_write(call, {{{key, size}}, count})) {
    BulkWriter* const writer = advance_bulk_write(call, *command, {key, kind, BulkAction::kRemove}, read);
    if (writer == nullptr) return command->pause(call);
    writer->commit(evaluation);
  } else {
    absl::InlinedVector<std::string_view, 8> ids;
    for (const Element& element : read({})) ids.push_back(element.id);
    evaluation.remove_elements(key, kind, ids);
  }
  evaluation.notify(event_class(kind), event, key);
  if (count == size) evaluation.notify(EventClass::kGeneric, "del", key);
  return Outcome::kDone;
}

}  // namespace capstan
