#include "server/eval/string_operations.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "lmdb-store/keyspace/stored_string.h"
#include "quorum/model/version.h"

namespace capstan {
namespace {

uint64_t bytes_in_range(uint64_t size, uint64_t offset, uint64_t length) {
  return std::min(length, size - std::min(size, offset));
}

// Precondition: the key is a string with one version.
uint64_t stored_size(const LoadedKey& loaded) {
  if (loaded.long_string != nullptr) return loaded.long_string->size();
  return loaded.is_decoded ? loaded.string_versions()[0].value.size() : loaded.string_form.size;
}

}  // namespace

Lookup StringOperations::size(const KeyRef& key, uint64_t& length) {
  const LoadedKey& loaded = state_.view.load_resolved(key);
  length = 0;
  if (!loaded.exists) return Lookup::kMissing;
  if (loaded.kind != ElementKind::kString) return Lookup::kWrongType;
  length = loaded.is_decoded ? state_.conflicts.read_string(key, *loaded.state, loaded.expire_at_ms, resolved_).size()
                             : loaded.string_form.size;
  if (loaded.long_string != nullptr) length = loaded.long_string->size();
  return Lookup::kFound;
}

StringRead StringOperations::range(const KeyRef& key, uint64_t offset, uint64_t length) {
  const LoadedKey& loaded = state_.view.load_resolved(key);
  if (!loaded.exists) return {Lookup::kMissing, {}};
  if (loaded.kind != ElementKind::kString) return {Lookup::kWrongType, {}};
  std::string_view value = loaded.string_form.value;
  if (loaded.is_decoded) {
    value = state_.conflicts.read_string(key, *loaded.state, loaded.expire_at_ms, resolved_);
    if (loaded.long_string != nullptr) {
      state_.writes.memory.charge(bytes_in_range(loaded.long_string->size(), offset, length));
      state_.rows.expect_read(*loaded.long_string, offset, length);
      return {Lookup::kFound, buffers_.emplace_back(loaded.long_string->read(offset, length))};
    }
  } else if (loaded.string_form.has(lmdb_store::kShapeChunked)) {
    length = bytes_in_range(loaded.string_form.size, offset, length);
    state_.writes.memory.charge(length);
    std::string& out = buffers_.emplace_back();
    state_.rows.read_chunks(loaded.string_form, offset, length, out);
    return {Lookup::kFound, out};
  }
  value = offset < value.size() ? value.substr(offset, length) : std::string_view();
  state_.writes.memory.charge(value.size());
  // The next load overwrites a decoded row or a resolved value, and a short string moves with the state that holds it.
  constexpr size_t kShortBytes = 8192;  // more than the text of any number
  const bool is_stable = !loaded.is_decoded || (value.size() > kShortBytes && loaded.state != &loaded.row_state &&
                                                is_simple(loaded.string_versions()));
  if (!is_stable) value = buffers_.emplace_back(value);
  return {Lookup::kFound, value};
}

bool StringOperations::resident(const KeyRef& key, uint64_t offset, uint64_t length) {
  if (!state_.view.load_if_resident(key)) return false;
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists || loaded.kind != ElementKind::kString || !state_.rows.reads_ahead()) return true;
  lmdb_store::WantedRows chunks;
  if (loaded.long_string != nullptr) {
    loaded.long_string->resident(offset, length, chunks);
  } else if (!loaded.is_decoded && loaded.string_form.has(lmdb_store::kShapeChunked)) {
    lmdb_store::StoredString(state_.keyspace.chunks(), *loaded.row).resident(offset, length, chunks);
  }
  if (chunks.empty()) return true;
  // A read that exceeds the request's memory is refused before it is fetched.
  state_.writes.memory.charge(bytes_in_range(stored_size(loaded), offset, length));
  state_.rows.request_all(std::move(chunks));
  return false;
}

void StringOperations::set(const KeyRef& key, std::string_view value, bool keep_ttl) {
  KeyWriter& writer = state_.writer;
  writer.prepare_overwrite(key);
  if (!keep_ttl) {
    state_.changes.remove(key);
    writer.put_string(key, value, Origin::kSet);
    return state_.view.invalidate();
  }
  // Read before the removal, which also discards a TTL that this write set has put.
  const std::optional<TtlWrite> ttl = writer.ttl_to_repeat(state_.view.load(key));
  state_.changes.remove(key);
  writer.put_string(key, value);
  if (ttl) writer.put_ttl(key, ttl->expire_at_ms, ttl->hlc);
  state_.view.invalidate();
}

// The join needs the chunks that change in memory, and the last one if a gap has to be filled.
void StringOperations::expect_splice(const LoadedKey& loaded, uint64_t offset, uint64_t length) {
  if (loaded.long_string != nullptr) return state_.rows.expect_read(*loaded.long_string, offset, length);
  if (loaded.is_decoded || !loaded.string_form.has(lmdb_store::kShapeChunked)) return;
  std::string ignored;
  const uint64_t from = std::min(offset, loaded.string_form.size);
  state_.rows.read_chunks(loaded.string_form, from, offset + length - from, ignored);
}

void StringOperations::splice(const KeyRef& key, uint64_t offset, std::string_view bytes) {
  const LoadedKey& loaded = state_.view.load(key);
  ElementEffect effect;
  effect.action = ElementEffect::Action::kSplice;
  effect.offset = offset;
  effect.value = bytes;
  effect.anchor = loaded.exists ? state_.writer.splice_anchor(loaded) : Dot{};
  if (effect.anchor.number != 0 && state_.writer.prepare_amendment(key, effect)) {
    const uint64_t old_size = stored_size(loaded);
    if (offset > old_size) state_.writes.memory.charge_padding(offset - old_size);
    state_.writes.memory.charge_write(key.name.size() + bytes.size(), 1);
    expect_splice(loaded, offset, bytes.size());
    state_.changes.add(key, effect);
  } else {
    const StringRead before = get(key);
    const uint64_t new_size = std::max<uint64_t>(before.value.size(), offset + bytes.size());
    state_.writes.memory.expect_write(new_size, 1);
    std::string value;
    value.reserve(new_size);
    value = before.value;
    release(before);
    capstan::splice(value, offset, bytes);
    state_.writer.prepare_put(key, loaded);
    state_.writer.put_string(key, state_.writes.effects.keep(value));
  }
  state_.view.invalidate();
}

void StringOperations::add(const KeyRef& key, const Number& addend, std::string_view sum) {
  KeyWriter& writer = state_.writer;
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) {
    writer.create(key, loaded);
    writer.put_string(key, state_.writes.effects.keep(sum), Origin::kCounter);
    return state_.view.invalidate();
  }
  ElementEffect effect;
  effect.action = ElementEffect::Action::kAdd;
  effect.addend = addend;
  effect.anchor = writer.string_anchor(loaded);
  const bool is_exact =
      !loaded.is_decoded || state_.conflicts.anchor(key, loaded.string_versions(), state_.writes.dot().log,
                                                    state_.keyspace.meta().applied(), effect);
  if (is_exact && writer.prepare_amendment(key, effect)) {
    state_.changes.add(key, effect);
  } else {
    writer.repeat_ttl(key, loaded);
    writer.put_string(key, state_.writes.effects.keep(sum));
  }
  state_.view.invalidate();
}

}  // namespace capstan
