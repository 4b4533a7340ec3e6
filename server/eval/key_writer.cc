#include "server/eval/key_writer.h"

#include "quorum/model/version.h"

namespace capstan {

void KeyWriter::create(const KeyRef& key, const LoadedKey& loaded) {
  if (loaded.hidden) view_.remove_expired(key);
  if (loaded.has_only_ttl) changes_.remove(key);
  notifier_.notify(EventClass::kNewKey, "new", key);
}

void KeyWriter::create_if_missing(const KeyRef& key) try {
  const LoadedKey& loaded = view_.load(key);
  if (!loaded.exists) create(key, loaded);
} catch (const lmdb_store::DamagedData&) {
  view_.invalidate();  // a damaged key counts as existing
}

void KeyWriter::repeat_ttl(const KeyRef& key, const LoadedKey& loaded) {
  const std::optional<TtlWrite> ttl = ttl_to_repeat(loaded);
  if (!ttl) return;
  view_.remove_outlived(key);
  const ElementEffect* const earlier = writes_.effects.find(key.database, key.name, ElementKind::kTtl, {});
  if (earlier == nullptr || earlier->action != ElementEffect::Action::kPut) put_ttl(key, ttl->expire_at_ms, ttl->hlc);
}

// A string also repeats "never", because the put replaces the SET that stood for it.
std::optional<TtlWrite> KeyWriter::ttl_to_repeat(const LoadedKey& loaded) const {
  const bool repeats_never = loaded.kind == ElementKind::kString && dependencies_.replicated();
  if (!loaded.exists || (loaded.expire_at_ms == kNeverExpires && !repeats_never)) return std::nullopt;
  const auto written_at = [&](Hlc hlc) { return std::optional(TtlWrite{loaded.expire_at_ms, hlc}); };
  if (loaded.is_decoded) {
    const std::optional<TtlWrite> ttl = loaded.state->ttl();
    return ttl ? written_at(ttl->hlc) : std::nullopt;
  }
  if (!loaded.is_collection) {
    const lmdb_store::StringForm& form = loaded.string_form;
    if (form.has(lmdb_store::kShapeTtl)) return written_at(form.ttl_hlc);
    return form.origin() == Origin::kSet ? written_at(form.hlc) : std::nullopt;
  }
  if (!loaded.collection_form.ttl.general) return written_at(loaded.collection_form.ttl.hlc);
  const Versions versions = lmdb_store::versions_of(loaded.collection_form.ttl, keyspace_.logs());
  return written_at(versions[winner(versions)].hlc);
}

void KeyWriter::put_string(const KeyRef& key, std::string_view value, Origin written_by) {
  writes_.memory.charge_write(key.name.size() + value.size(), 1);
  ElementEffect effect;
  effect.value = value;
  effect.additive = written_by == Origin::kCounter;
  effect.origin = origin(written_by);
  changes_.add(key, effect);
}

uint64_t KeyWriter::put_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  return changes_.add_many(key, kind, elements.size(), [elements](size_t i, ElementEffect& effect) {
    effect.id = elements[i].id;
    effect.value = elements[i].value;
    effect.deadline.at_ms = elements[i].expire_at_ms;
  });
}

void KeyWriter::put_collection(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  charge_elements(key, elements);
  put_elements(key, kind, elements);
  if (dependencies_.replicated()) put_ttl(key, kNeverExpires);
}

void KeyWriter::put_ttl(const KeyRef& key, int64_t expire_at_ms, std::optional<Hlc> timestamp) {
  char bytes[8];
  store_le(bytes, static_cast<uint64_t>(expire_at_ms));
  ElementEffect effect;
  effect.kind = ElementKind::kTtl;
  effect.value = writes_.effects.keep({bytes, sizeof bytes});
  effect.stamp = timestamp;
  changes_.add(key, effect);
}

Dot KeyWriter::string_anchor(const LoadedKey& loaded) const {
  if (!loaded.is_decoded) return {keyspace_.logs().at(loaded.string_form.dot.log), loaded.string_form.dot.number};
  const Versions& versions = loaded.string_versions();
  return versions[winner(versions)].dot;
}

Dot KeyWriter::splice_anchor(const LoadedKey& loaded) const {
  const bool is_plain =
      loaded.is_decoded ? is_simple(loaded.string_versions()) : !loaded.string_form.has(lmdb_store::kShapeAdditive);
  if (!is_plain) return {};
  const Dot anchor = string_anchor(loaded);
  // A writer's log has no splices, but a splice of the record's own put only changes that put.
  return writes_.dot().log.agreed() || anchor == writes_.dot() ? anchor : Dot{};
}

bool KeyWriter::prepare_amendment(const KeyRef& key, const ElementEffect& amendment) {
  Effects& effects = writes_.effects;
  if (effects.may_amend(key.database, key.name, amendment)) [[likely]]
    return true;
  if (!dependencies_.replicated() || view_.load(key).long_string != nullptr ||
      !effects.may_assign(key.database, key.name, amendment)) {
    return false;
  }
  for (const Version& version : view_.versions(key, amendment.kind, amendment.id)) {
    if (version.dot != amendment.anchor) continue;
    effects.assign(key.database, key.name, amendment, version.value);
    return true;
  }
  return false;
}

}  // namespace capstan
