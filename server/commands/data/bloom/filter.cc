#include "server/commands/data/bloom/filter.h"

#include <vector>

#include "server/commands/data/bloom/filter_summary.h"

namespace capstan::bloom {
namespace {

// A node has a new writer log after every start. A layer keeps the tallies of this many logs, and folds the others.
constexpr size_t kMaxOwners = 8;
constexpr size_t kMaxMetadataElements = kMaxOwners * kMaxStoredLayers;

void add_owner(Filter::CountedLayer& layer, uint64_t owner) {
  ++layer.owners;
  layer.owners_hash += mix64(owner, 0);
}

}  // namespace

Filter::Filter(Evaluation& evaluation, const KeyRef& key)
    : evaluation_(evaluation),
      key_(key),
      lookup_(evaluation.collections().find(key, ElementKind::kBloom).lookup),
      owner_(evaluation.log().agreed() ? Tally::kStrongOwner : evaluation.log().value) {
  if (!exists()) return;
  size_t elements = 0;
  evaluation.collections().walk(key, 0, false, [&](const Element& element) {
    if (block_address(element.id)) return false;
    malformed_ = ++elements > kMaxMetadataElements || !load_metadata(element);
    return !malformed_;
  });
}

// Returns false for a malformed element.
bool Filter::load_metadata(const Element& element) {
  if (element.id == kLoadStartId) {
    has_load_start_ = true;
    return true;
  }
  if (element.id == kLoadProgressId) {
    load_progress_ = from_bytes<LoadProgress>(element.value);
    return load_progress_.has_value();
  }
  const std::optional<Tally> tally = Tally::parse(element.id, element.value);
  if (!tally) return false;
  const std::string_view description = Tally::description_in(element.id);
  if (layers_.empty() || layers_.back().layer.description() != description) {
    const std::optional<Layer> parsed = Layer::parse(description);
    if (!parsed || layers_.size() == kMaxStoredLayers) return false;
    layers_.push_back({*parsed});
  }
  CountedLayer& layer = layers_.back();
  if (tally->folded) {
    layer.folded_items = std::max(layer.folded_items, tally->items);
    return true;
  }
  add_owner(layer, tally->owner);
  layer.tallied_items += tally->items;
  if (tally->owner == owner_) layer.own_items = tally->items;
  return true;
}

// --- reading

Filter::Condition Filter::condition() const {
  if (malformed_) return Condition::kMalformed;
  const bool complete = !load_progress_ || (has_load_start_ && load_progress_->iterator == kLastIterator);
  return complete ? Condition::kUsable : Condition::kPartlyLoaded;
}

uint64_t Filter::items() const {
  uint64_t sum = 0;
  for (const CountedLayer& layer : layers_) sum += layer.items();
  return sum;
}

const Filter::CountedLayer* Filter::growing_layer() const {
  const auto scales = [](const CountedLayer& counted) { return counted.layer.expansion() != 0; };
  const auto found = std::find_if(layers_.rbegin(), layers_.rend(), scales);
  return found != layers_.rend() ? &*found : nullptr;
}

Block* Filter::changed_block(uint64_t address) {
  if (changed_blocks_.empty()) return nullptr;
  if (changed_blocks_.back().address == address) return &changed_blocks_.back().bits;
  const auto found = changed_indexes_.find(address);
  return found != changed_indexes_.end() ? &changed_blocks_[found->second].bits : nullptr;
}

// Returns nullptr for a block without bits. The result is valid until the next read or change.
const char* Filter::find_block(uint64_t address) {
  if (const Block* const changed = changed_block(address)) return changed->data();
  const std::optional<std::string_view> value = evaluation_.collections().element(key_, view_of(block_id(address)));
  return value ? block_in(*value).data() : nullptr;
}

bool Filter::layer_contains(const Layer& layer, Hash128 item) {
  for (unsigned part = 0; part < layer.parts(); ++part) {
    const Probe probe(layer, part, item);
    const char* const block = find_block(probe.address());
    if (block == nullptr || !probe.is_set_in(block)) return false;
  }
  return true;
}

// The last layers hold the most items.
bool Filter::contains(std::string_view item) {
  const Hash128 hash = hash128(item);
  return std::any_of(layers_.rbegin(), layers_.rend(),
                     [&](const CountedLayer& counted) { return layer_contains(counted.layer, hash); });
}

// --- writing

void Filter::create(const Parameters& parameters) {
  if (layers_.empty()) count_items(layers_.emplace_back(CountedLayer{Layer(parameters)}), 0);
}

Filter::Addition Filter::add(std::string_view item) {
  const auto has_room = [](const CountedLayer& counted) { return counted.items() < counted.layer.capacity(); };
  const auto found = std::find_if(layers_.rbegin(), layers_.rend(), has_room);
  CountedLayer* open = found != layers_.rend() ? &*found : nullptr;
  const Hash128 hash = hash128(item);
  for (const CountedLayer& counted : layers_) {
    const bool tested_below = &counted == open && counted.layer.parts() == 1;
    if (!tested_below && layer_contains(counted.layer, hash)) return Addition::kPresent;
  }
  if (open == nullptr) {
    const CountedLayer* const last = growing_layer();
    if (last == nullptr) return Addition::kFull;
    if (layers_.size() >= kMaxGrownLayers) return Addition::kTooManyLayers;
    // Connected replicas see the same owners and share the new layer. The sides of a partition soon see different
    // ones, and get layers of their own: a shared layer would hold twice its capacity after the merge.
    open = &layers_.emplace_back(CountedLayer{last->layer.next(last->owners_hash)});
    count_items(*open, 0);
  }
  if (!set_bits(open->layer, hash)) return Addition::kPresent;
  count_items(*open, 1);
  return Addition::kAdded;
}

// Returns false if the layer has one part, and the item's bits were set. With several parts, the unchanged blocks are
// put too, so that all of the item's bits survive a concurrent DEL.
bool Filter::set_bits(const Layer& layer, Hash128 item) {
  for (unsigned part = 0; part < layer.parts(); ++part) {
    const Probe probe(layer, part, item);
    const char* const before = find_block(probe.address());
    if (layer.parts() == 1 && before != nullptr && probe.is_set_in(before)) return false;
    Block* block = changed_block(probe.address());
    if (block == nullptr) {
      if (!changed_blocks_.empty()) changed_indexes_[changed_blocks_.back().address] = changed_blocks_.size() - 1;
      block = &changed_blocks_.emplace_back(ChangedBlock{probe.address()}).bits;
      if (before != nullptr) std::copy_n(before, kBlockBytes, block->begin());
    }
    probe.set_in(*block);
  }
  return true;
}

void Filter::count_items(CountedLayer& layer, uint64_t count) {
  if (!layer.own_items) add_owner(layer, owner_);
  layer.own_items = layer.own_items.value_or(0) + count;
  layer.tallied_items += count;
  layer.changed = true;
}

void Filter::put_tally(const Layer& layer, const Tally& tally, Changes& changes) {
  changes.push_back({evaluation_.keep(view_of(tally.id(layer))), evaluation_.keep(view_of(tally.value()))});
}

// Folds the tallies that were written longest ago. If such a log adds an item concurrently, its items count twice.
void Filter::fold_tallies(const CountedLayer& counted, Changes& changes) {
  const Layer& layer = counted.layer;
  std::vector<Tally> others;
  std::vector<Tally> removed;
  evaluation_.collections().walk(key_, 0, false, [&](const Element& element) {
    const std::optional<Tally> tally = Tally::parse(element.id, element.value);
    if (tally && Tally::description_in(element.id) == layer.description() && (tally->folded || tally->owner != owner_))
      (tally->folded ? removed : others).push_back(*tally);
    return !block_address(element.id);
  });
  std::ranges::sort(others, std::greater(),
                    [](const Tally& tally) { return std::pair(tally.written_ms, tally.owner); });
  uint64_t sum = counted.folded_items;
  for (; others.size() >= kMaxOwners; others.pop_back()) sum += removed.emplace_back(others.back()).items;
  for (const Tally& tally : removed) changes.push_back({evaluation_.keep(view_of(tally.id(layer))), std::nullopt});
  put_tally(layer, {.folded = true, .owner = sum, .items = sum}, changes);
}

bool Filter::commit() {
  const auto now_ms = static_cast<uint64_t>(evaluation_.now_ms());
  Changes changes;
  for (const CountedLayer& counted : layers_) {
    if (!counted.changed) continue;
    put_tally(counted.layer, {.owner = owner_, .items = *counted.own_items, .written_ms = now_ms}, changes);
    if (counted.owners > kMaxOwners) fold_tallies(counted, changes);
  }
  if (changes.empty()) return false;
  for (const ChangedBlock& block : changed_blocks_)
    changes.push_back({evaluation_.keep(view_of(block_id(block.address))), evaluation_.keep(view_of(block.bits))});
  evaluation_.collections().change(key_, ElementKind::kBloom, changes);
  return true;
}

}  // namespace capstan::bloom

uint64_t capstan::bloom_item_count(Evaluation& evaluation, const KeyRef& key) {
  const bloom::Filter filter(evaluation, key);
  return filter.condition() == bloom::Filter::Condition::kUsable ? filter.items() : 0;
}
