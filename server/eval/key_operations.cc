#include "server/eval/key_operations.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <vector>

#include "quorum/model/position.h"
#include "server/eval/document_source.h"

namespace capstan {
namespace {

Hlc newest_timestamp(const LoadedKey& loaded) {
  if (!loaded.exists) return {};
  if (loaded.is_collection) return loaded.collection_form.latest;
  if (!loaded.is_decoded) return loaded.string_form.hlc;
  Hlc newest;
  for (const ElementState& element : loaded.state->elements()) {
    if (element.kind == ElementKind::kTtl) continue;
    for (const Version& version : element.versions) newest = std::max(newest, version.hlc);
  }
  return newest;
}

// The source's positions may belong to another log that is pushing to the destination.
void assign_new_positions(WriteSet& writes, std::vector<Element>& list) {
  std::sort(list.begin(), list.end(), [](const Element& a, const Element& b) { return a.id < b.id; });
  std::string_view position;
  for (Element& element : list) {
    element.id = position = writes.effects.keep(
        position_of(writes.dot().log, position.empty() ? first_position() : position_after(position)));
  }
}

}  // namespace

std::optional<ElementKind> KeyOperations::kind(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load_resolved(key);
  if (!loaded.exists) return std::nullopt;
  return loaded.kind;
}

int64_t KeyOperations::expire_at_ms(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load_resolved(key);
  // The TTL of a string reveals which of its SETs has won.
  if (loaded.exists && loaded.is_decoded && loaded.kind == ElementKind::kString &&
      loaded.state->find(ElementKind::kTtl) != nullptr) {
    state_.conflicts.read_string(key, *loaded.state, loaded.expire_at_ms, resolved_);
  }
  return loaded.exists ? state_.writes.visible_expiry(loaded.expire_at_ms) : kNeverExpires;
}

uint64_t KeyOperations::digest(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return 0;
  const uint64_t stored = loaded.changed != nullptr ? loaded.collection_form.digest
                          : loaded.is_decoded       ? loaded.state->digest(key.hash)
                                                    : state_.keyspace.reader().digest(*loaded.row, key.hash);
  return state_.numbers.current().visible_digest(key.database, stored);
}

uint32_t KeyOperations::idle_s(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load(key);
  return loaded.row ? state_.keyspace.rows().idle_s(*loaded.row) : 0;
}

bool KeyOperations::with_borrowed_row(const KeyRef& key, absl::FunctionRef<bool()> use) {
  const lmdb_store::RowTable& rows = state_.keyspace.rows().key_rows();
  const lmdb_store::CacheBudget& cache = state_.keyspace.memory();
  if (cache.used_bytes() <= cache.current_limit() || rows.find(key.database, key.name, key.hash) != nullptr)
    return use();
  const bool result = use();
  state_.view.invalidate();
  // The write set's copy of a changed key points into the row.
  const KeyEffect* const effect = state_.writes.effects.find(key.database, key.name);
  if (effect == nullptr || effect->remove) state_.rows.unload(rows.find(key.database, key.name, key.hash));
  return result;
}

bool KeyOperations::remove(const KeyRef& key) {
  try {
    if (const LoadedKey& loaded = state_.view.load(key); !loaded.exists) {
      // Another site may have renewed the expired key, and a deletion has to beat that.
      if (!loaded.hidden || state_.writes.strong) return false;
      state_.view.remove_expired(key);
      state_.view.invalidate();
      return false;
    }
  } catch (const lmdb_store::DamagedData&) {
    // A damaged key counts as existing.
  }
  state_.changes.remove(key);
  state_.view.invalidate();
  return true;
}

void KeyOperations::set_expiry(const KeyRef& key, int64_t expire_at_ms) {
  constexpr int64_t kLongestDelayMs = 10'000;
  if (state_.writes.before_expiry) return;
  const ElementEffect* const text = state_.writes.effects.find(key.database, key.name, ElementKind::kString, {});
  const bool written_now =
      text != nullptr && text->action == ElementEffect::Action::kPut && !text->has_over && !text->stamp;
  // A node whose clock is ahead may have written the value. A TTL that ends before that write, or has an older
  // timestamp, would not count.
  Hlc written = written_now ? Hlc() : newest_timestamp(state_.view.load(key));
  if (!written_now) state_.view.remove_outlived(key);
  if (expire_at_ms != kNeverExpires && written.ms() - kLongestDelayMs > expire_at_ms && rewrite(key)) written = {};
  if (expire_at_ms != kNeverExpires) expire_at_ms = std::max(expire_at_ms, written.ms());
  state_.writer.put_ttl(key, expire_at_ms, written > state_.writes.head().hlc ? std::optional(written) : std::nullopt);
  state_.view.invalidate();
}

// Writes the key again with this record's timestamp, and without events. Returns false if it is too large for that.
bool KeyOperations::rewrite(const KeyRef& key) {
  constexpr uint64_t kMostElements = 100'000;
  const LoadedKey& loaded = state_.view.load(key);
  if (loaded.is_collection && loaded.collection_form.count > kMostElements) return false;
  const uint32_t event_classes = state_.notifier.classes();
  const bool at_once = state_.rows.reads_at_once();
  const absl::Cleanup restore = [&] {
    state_.rows.read_at_once(at_once);
    state_.notifier.set_classes(event_classes);
  };
  state_.notifier.set_classes(0);
  state_.rows.read_at_once(true);
  copy(key, key);
  return true;
}

// A copy reads the whole key in one call, so its size is charged first.
void KeyOperations::expect_copy(const LoadedKey& source) {
  MemoryMeter& memory = state_.writes.memory;
  if (source.long_string != nullptr) return memory.expect_write(source.long_string->size(), 1);
  if (source.is_decoded) return;
  if (!source.is_collection) return memory.expect_write(source.string_form.size, 1);
  if (!source.collection_form.large && source.changed == nullptr) return;
  constexpr uint64_t kBytesBetweenChecks = 1 << 20;
  const uint64_t count = source.collection_form.count;
  uint64_t bytes = 0;
  uint64_t checked_bytes = 0;
  memory.expect_write(0, count);
  state_.view.elements().visit([&](const lmdb_store::ElementView& element) {
    const uint64_t size = element.place.id.size() + element.value.size();
    memory.charge(size);
    bytes += size;
    if (bytes >= checked_bytes + kBytesBetweenChecks) memory.expect_write(checked_bytes = bytes, count);
  });
}

void KeyOperations::copy(const KeyRef& from, const KeyRef& to) {
  const LoadedKey& source = state_.view.load_resolved(from);
  const ElementKind source_kind = source.kind;
  const int64_t expiry = expire_at_ms(from);
  expect_copy(source);
  Effects& effects = state_.writes.effects;
  std::vector<Element> copies;
  // `read_value` is not called for an element that is left out, because its conflicts do not count.
  const auto add_copy = [&](std::string_view id, int64_t deadline_ms, auto read_value) {
    if (is_json_edit(source_kind, id) || has_passed(deadline_ms, state_.writes.now_ms)) return;
    copies.push_back({effects.keep(id), effects.keep(read_value()), deadline_ms});
  };
  const auto add_resolved = [&](std::string_view id, const Versions& versions) {
    add_copy(id, deadline_of(versions),
             [&] { return state_.conflicts.read_value(from, source_kind, id, versions, resolved_); });
  };
  if (source.is_collection) {
    copies.reserve(source.collection_form.count);
    state_.view.elements().visit([&](const lmdb_store::ElementView& element) {
      if (!element.general) return add_copy(element.place.id, element.deadline.at_ms, [&] { return element.value; });
      add_resolved(element.place.id, lmdb_store::versions_of(element, state_.keyspace.logs()));
    });
  } else {
    KeyState decoded;
    if (source.long_string != nullptr) {
      decoded = source.long_string->state();
    } else if (source.is_decoded) {
      decoded = *source.state;
    } else {
      state_.view.decode_row(decoded);
    }
    // Elements that a type conflict hides are not copied: with equal timestamps, they could become visible.
    for (const ElementState& element : decoded.elements()) {
      if (element.kind == source_kind) add_resolved(element.id, element.versions);
    }
  }
  if (source_kind == ElementKind::kJson) {
    EvaluatedDocument document(state_, from);
    document.for_each_copied_edit(0, document.edit_count(), [&](const Element& edit) {
      copies.push_back({effects.keep(edit.id), effects.keep(edit.value)});
      return true;
    });
  }
  // Redis reports a new key even if the copy replaces one.
  if (state_.notifier.classes() != 0) state_.writer.create(to, state_.view.load(to));
  state_.changes.remove(to);
  if (source_kind == ElementKind::kPosition) assign_new_positions(state_.writes, copies);
  if (source_kind == ElementKind::kString) {
    state_.writer.put_string(to, copies[0].value, Origin::kSet);
  } else {
    state_.writer.put_collection(to, source_kind, copies);
  }
  if (expiry != kNeverExpires) state_.writer.put_ttl(to, expiry);
  state_.view.invalidate();
}

}  // namespace capstan
