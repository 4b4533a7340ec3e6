#include "formats/json/element_buffer.h"

#include <cstring>

#include "formats/json/elements.h"

namespace capstan::json {
namespace {

constexpr size_t kStepsPerElement = 2;
constexpr size_t kStepsPerIdByte = 3;  // an array on the way takes 10 bytes, and up to 30 steps

bool has_id_with(const absl::btree_set<std::string_view>& ids, std::string_view prefix) {
  const auto found = ids.lower_bound(prefix);
  return found != ids.end() && found->starts_with(prefix);
}

}  // namespace

std::string_view ElementBuffer::keep(std::string_view bytes) {
  if (bytes.empty()) return {};
  budget_.charge(bytes.size() / 16);
  return {static_cast<char*>(std::memcpy(memory_.allocate(bytes.size(), 1), bytes.data(), bytes.size())), bytes.size()};
}

Stored* ElementBuffer::allocate(const Stored& element) {
  budget_.charge(kStepsPerElement);
  auto* const kept = new (memory_.allocate(sizeof(Stored), alignof(Stored))) Stored(element);
  kept->id = keep(element.id);
  return kept;
}

// Keeps an element of a walk. Large bytes are left out, because find() gets them without a copy.
const Stored* ElementBuffer::copy(const Stored& element) {
  Stored* const kept = allocate(element);
  kept->bytes = element.bytes.size() < kLargeTextBytes ? keep(element.bytes) : std::string_view();
  return kept;
}

bool ElementBuffer::is_loaded(std::string_view id) const {
  if (!has_stored_edits_) return true;
  const auto above = loaded_.upper_bound(id);
  return above != loaded_.begin() && id.starts_with(*std::prev(above));
}

void ElementBuffer::note_loaded(std::string_view prefix) {
  for (auto at = loaded_.lower_bound(prefix); at != loaded_.end() && at->starts_with(prefix);) at = loaded_.erase(at);
  loaded_.insert(keep(prefix));
}

const Stored* ElementBuffer::find(std::string_view id) {
  if (const auto found = entries_.find(id); found != entries_.end()) return found->second.element;
  if (removed_.contains(id) || (is_json_edit(id) && is_loaded(id))) return nullptr;
  const std::optional<Stored> stored = source_.find(id);
  if (!stored) return nullptr;
  budget_.charge(stored->bytes.size() / 32);
  const Stored* const element = allocate(*stored);
  if (element->bytes.size() >= kLargeTextBytes) entries_[element->id] = {element};
  return element;
}

bool ElementBuffer::contains(std::string_view id) {
  return entries_.contains(id) || (!removed_.contains(id) && source_.contains(id));
}

std::vector<const Stored*> ElementBuffer::top_level() {
  std::vector<const Stored*> elements;
  elements.reserve(32);
  const bool is_unchanged = entries_.empty() && removed_.empty();
  source_.for_each_top_level([&](const Stored& element) {
    budget_.charge(1);
    if (is_unchanged || (!entries_.contains(element.id) && !removed_.contains(element.id)))
      elements.push_back(copy(element));
  });
  budget_.charge(entries_.size());
  for (const auto& [id, entry] : entries_) {
    if (!is_json_edit(id)) elements.push_back(entry.element);
  }
  return elements;
}

// --- edits

const Stored* ElementBuffer::next(std::string_view prefix, std::string_view from) {
  const auto found = entries_.lower_bound(from);
  const Stored* const known =
      found != entries_.end() && found->first.starts_with(prefix) ? found->second.element : nullptr;
  if (is_loaded(prefix)) return known;
  const Stored* stored = nullptr;
  source_.walk(source_.rank(from), prefix, [&](const Stored& element) {
    budget_.charge(1);
    if (known != nullptr && known->id <= element.id) return false;
    if (!removed_.contains(element.id)) stored = copy(element);
    return stored == nullptr;
  });
  return stored != nullptr ? complete(stored) : known;
}

// A command that is within its budget on plain text must not fail because the same values are stored as edits. So each
// edit adds the steps for loading it, and for the lookups along its address.
void ElementBuffer::load(std::string_view prefix) {
  if (is_loaded(prefix)) return;
  std::vector<const Stored*> large;
  auto hint = entries_.lower_bound(prefix);
  source_.walk(source_.rank(prefix), prefix, [&](const Stored& element) {
    budget_.extend(kStepsPerIdByte * element.id.size() + element.bytes.size() / 16);
    const Stored* const kept = copy(element);
    if (kept->bytes.empty()) {
      large.push_back(kept);
    } else if (!removed_.contains(kept->id)) {
      hint = std::next(entries_.try_emplace(hint, kept->id, Entry{kept}));
    }
    return true;
  });
  for (const Stored* const element : large) find(element->id);
  note_loaded(prefix);
}

Edits ElementBuffer::all(std::string_view prefix) {
  load(prefix);
  std::vector<const Stored*> edits;
  for (auto at = entries_.lower_bound(prefix); at != entries_.end() && at->first.starts_with(prefix); ++at)
    edits.push_back(at->second.element);
  budget_.charge(edits.size() / 4);
  if (edits.empty()) return {};
  const Stored** const kept = std::pmr::polymorphic_allocator<const Stored*>(&memory_).allocate(edits.size());
  return {kept, std::ranges::copy(edits, kept).out};
}

uint64_t ElementBuffer::count_stored(std::string_view from, std::string_view to) {
  if (!has_stored_edits_) return 0;
  budget_.charge(2 * kStepsPerElement);
  return source_.rank(to) - source_.rank(from);
}

uint64_t ElementBuffer::count(std::string_view from, std::string_view to) {
  const auto count_in = [&](const absl::btree_set<std::string_view>& ids) {
    const auto found = static_cast<uint64_t>(std::distance(ids.lower_bound(from), ids.lower_bound(to)));
    budget_.charge(found / 16);
    return found;
  };
  return count_stored(from, to) + count_in(created_) - count_in(removed_);
}

const Stored& ElementBuffer::at(std::string_view prefix, uint64_t index) {
  const Stored* found = nullptr;
  if (has_id_with(created_, prefix) || has_id_with(removed_, prefix)) {
    load(prefix);
    budget_.charge(index / 4);
    auto entry = entries_.lower_bound(prefix);
    for (; index > 0 && entry != entries_.end(); --index) ++entry;
    if (entry != entries_.end() && entry->first.starts_with(prefix)) found = entry->second.element;
  } else {
    source_.walk(source_.rank(prefix) + index, prefix, [&](const Stored& element) {
      found = copy(element);
      return false;
    });
  }
  CHECK(found != nullptr, "a document has fewer edits than it has counted");
  return *complete(found);
}

// --- changes

ElementBuffer::Entry& ElementBuffer::set(std::string_view id, std::string_view bytes) {
  ++generation_;
  const Stored* const element = allocate({id, bytes, Hlc{UINT64_MAX}});
  const auto [at, is_new] = entries_.try_emplace(element->id);
  at->second.element = element;
  if (is_new && removed_.erase(id) == 0 && is_json_edit(id) && (is_loaded(id) || !source_.contains(id)))
    created_.insert(element->id);
  return at->second;
}

void ElementBuffer::put(std::string_view id, std::string_view bytes) { set(id, bytes).is_put = true; }

void ElementBuffer::amend(std::string_view id, std::string_view bytes) { set(id, bytes).is_amended = true; }

void ElementBuffer::add(std::string_view id, const Number& addend, std::string_view sum) {
  const bool was_removed = removed_.contains(id);
  Entry& entry = set(id, keep(sum));
  entry.is_put |= was_removed;
  increments_.push_back({entry.element->id, addend, entry.element->bytes});
}

void ElementBuffer::erase(std::string_view id) {
  ++generation_;
  entries_.erase(id);
  if (created_.erase(id) == 0 && source_.contains(id)) removed_.insert(keep(id));
}

void ElementBuffer::erase_edits(std::string_view prefix) {
  ++generation_;
  for (auto at = entries_.lower_bound(prefix); at != entries_.end() && at->first.starts_with(prefix);) {
    if (created_.erase(at->first) == 0) removed_.insert(at->first);
    at = entries_.erase(at);
  }
  if (is_loaded(prefix)) return;
  source_.walk(source_.rank(prefix), prefix, [&](const Stored& element) {
    removed_.insert(removed_.end(), keep(element.id));
    return true;
  });
  note_loaded(prefix);
}

void ElementBuffer::erase_everything() {
  erase_edits(kJsonEditPrefix);
  entries_.clear();
  source_.for_each_top_level([&](const Stored& element) {
    budget_.charge(1);
    removed_.insert(keep(element.id));
  });
}

void ElementBuffer::for_each_put(absl::FunctionRef<void(const Stored&)> visit) const {
  for (const auto& [id, entry] : entries_) {
    if (entry.is_put) visit(*entry.element);
  }
}

void ElementBuffer::for_each_amendment(absl::FunctionRef<void(const Stored&)> visit) const {
  for (const auto& [id, entry] : entries_) {
    if (entry.is_amended && !entry.is_put) visit(*entry.element);
  }
}

void ElementBuffer::for_each_increment(absl::FunctionRef<void(const Increment&)> visit) const {
  for (const Increment& increment : increments_) {
    const auto found = entries_.find(increment.id);
    if (found != entries_.end() && !found->second.is_put) visit(increment);
  }
}

}  // namespace capstan::json
