#include "server/shard/transactions/branch_bulk_writes.h"

#include <algorithm>
#include <set>

#include "base/background_free.h"
#include "formats/streams/stream_layout.h"
#include "server/shard/transactions/exported_result.h"
#include "server/table/call.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

bool needs_elements_of(const BulkStaging& write, const Call& call) {
  const CommandSpec& spec = *call.spec;
  if (spec.is(kIgnoresElements) || (spec.is(kUsesOnlyTtl) && write.action() == BulkAction::kReplace)) return false;
  bool needs = spec.is(kReadsPatterns) || spec.is(kSpansKeyspace);
  for_each_key(spec, call.args, [&](size_t i) { needs |= call.args[i] == write.target().name; });
  return needs;
}

bool is_large_effect(const KeyEffect& effect, uint32_t threshold) {
  return effect.elements.size() > threshold && threshold != 0 && effect.database < kUserDatabases;
}

// The change feed needs a stream's field names before its entries.
std::optional<BulkAction> bulk_action_of(const ElementEffect& element) {
  if (!element.is_plain()) return std::nullopt;
  if (element.kind == ElementKind::kEntry && stream_section(element.id) == StreamSection::kFieldNames)
    return std::nullopt;
  return element.action == ElementEffect::Action::kPut ? BulkAction::kReplace : BulkAction::kRemove;
}

// An intent has one action. This chooses the commoner one in a sample.
std::unique_ptr<BulkStaging> staging_for(const KeyEffect& effect) {
  constexpr size_t kSamples = 32;
  ElementKind kind = ElementKind::kMember;
  int balance = 0;
  for (size_t i = 0; i < kSamples; ++i) {
    const ElementEffect& element = effect.elements[i * effect.elements.size() / kSamples];
    if (!element.is_plain()) continue;
    kind = element.kind;
    balance += element.action == ElementEffect::Action::kPut ? 1 : -1;
  }
  return std::make_unique<BulkStaging>(KeyRef(effect.database, effect.key), kind,
                                       balance >= 0 ? BulkAction::kReplace : BulkAction::kRemove);
}

}  // namespace

// ---- while commands run

std::unique_ptr<BulkStaging> BranchBulkWrites::take(std::string_view name) {
  const auto found = std::ranges::find(writes_, name, [](const auto& write) { return write->target().name; });
  if (found == writes_.end()) return nullptr;
  std::unique_ptr<BulkStaging> write = std::move(*found);
  writes_.erase(found);
  return write;
}

bool BranchBulkWrites::unstage_for(const Call& call, Evaluation& evaluation) {
  const auto found = std::ranges::find_if(writes_, [&](const auto& write) { return needs_elements_of(*write, call); });
  if (found == writes_.end()) return false;
  BulkStaging& write = **found;
  write.unstage(evaluation);
  if (write.staged() + write.buffered() == 0) writes_.erase(found);
  return true;
}

void BranchBulkWrites::after_command(const Call& call, const Effects& effects) {
  std::erase_if(writes_, [&effects](const auto& write) {
    const KeyEffect* const effect = effects.find(write->target().database, write->target().name);
    return effect == nullptr || effect->elements.empty();
  });
  if (saw_large_effect_ || call.spec->scope == Scope::kConnection) return;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    const KeyEffect* const effect = effects.find(call.database, call.args[i]);
    saw_large_effect_ |= effect != nullptr && is_large_effect(*effect, call.bulk_threshold);
  });
}

bool BranchBulkWrites::receive(ExportedResult part, const KeyRef& key, Evaluation& evaluation) {
  if (part.first_chunk == 0) incoming_ = std::make_unique<BulkStaging>(key, part.kind, BulkAction::kReplace);
  if (!incoming_ || incoming_->pushed() != part.first_chunk) return false;
  for (std::string& chunk : part.chunks) incoming_->push(std::move(chunk));
  if (!part.is_last()) return true;
  if (part.first_chunk + part.chunks.size() > 0) add(std::move(incoming_));
  return part.store(evaluation, key);
}

// ---- after the last command

// Keys of one name in several databases would share a staging key.
void BranchBulkWrites::begin_spills(Effects& effects, uint32_t threshold) {
  std::set<std::string_view> names;
  for (const auto& write : writes_) names.insert(write->target().name);
  const auto spills = [&](const KeyEffect& effect) {
    return is_large_effect(effect, threshold) && names.insert(effect.key).second;
  };
  for (KeyEffect& effect : effects.take_elements(spills)) {
    std::unique_ptr<BulkStaging> write = staging_for(effect);
    spills_.push_back({std::make_shared<KeyEffect>(std::move(effect)), std::move(write)});
  }
}

bool BranchBulkWrites::spill(Effects& effects, uint32_t threshold) {
  if (spills_.empty() || spills_.back().write->is_full()) return false;
  Spill& spill = spills_.back();
  const KeyEffect& effect = *spill.effect;
  const size_t end = std::min<size_t>(spill.done + bulk_chunk_elements(threshold), effect.elements.size());
  std::string chunk;
  for (; spill.done < end && chunk.size() < kBulkChunkBytes; ++spill.done) {
    const ElementEffect& element = effect.elements[spill.done];
    const bool fits = element.kind == spill.write->kind() && bulk_action_of(element) == spill.write->action();
    if (fits && std::exchange(spill.has_first, true)) {
      append_to_bulk_chunk({element.id, element.value}, chunk);
    } else {
      effects.element(effect.database, effect.key, element);
    }
  }
  if (!chunk.empty()) spill.write->push(std::move(chunk));
  if (spill.done < effect.elements.size()) return true;
  if (spill.write->pushed() > 0) add(std::move(spill.write));
  if (spill.done > kSlowToFree) free_in_background(std::move(spill.effect));
  spills_.pop_back();
  return true;
}

void BranchBulkWrites::seal_next(Effects& effects, const Clock& seen) {
  writes_.back()->add_intent(effects, seen);
  writes_.pop_back();
}

}  // namespace capstan
