#include "server/eval/document_source.h"

#include "formats/json/text.h"
#include "quorum/model/blind_increment.h"

namespace capstan {
namespace {

lmdb_store::ElementsReader* document_elements(KeyView& view, const KeyRef& key) {
  const LoadedKey& loaded = view.load(key);
  return loaded.exists && loaded.kind == ElementKind::kJson ? &view.elements() : nullptr;
}

// Takes the sibling of that age from each element, where 0 is the newest.
class SiblingVariant final : public DocumentSource {
 public:
  using DocumentSource::DocumentSource;

  size_t age = 0;
  size_t most_siblings = 0;
  Sibling newest;  // without its value

 private:
  Sibling choose(std::string_view /*id*/, const Versions& versions) override {
    std::vector<Sibling> siblings = siblings_of(versions, ElementKind::kJson);
    most_siblings = std::max(most_siblings, siblings.size());
    return std::move(siblings[siblings.size() - 1 - std::min(age, siblings.size() - 1)]);
  }
  void note_read(Dot dot, Hlc written) override {
    if (written >= newest.hlc) newest = {{}, dot, written, {}};
  }
};

}  // namespace

Sibling DocumentSource::choose(std::string_view /*id*/, const Versions& versions) {
  return resolve(Policy::kLww, versions, ElementKind::kJson).chosen;
}

json::Stored DocumentSource::read(const lmdb_store::ElementView& element, std::string& scratch) {
  const std::string_view id = element.place.id;
  if (memory_ != nullptr) memory_->charge_allocated(id.size() + element.value.size());
  std::optional<VersionView> version;
  if (!element.general) {
    version = {{logs_.at(element.dot.log), element.dot.number}, element.hlc, element.value};
  } else if (element.value.size() >= json::kLargeTextBytes) {
    version = single_version(element.value);
    if (version && version->value.size() < json::kLargeTextBytes) version.reset();  // it may be a sum
  }
  if (!version) {
    const Versions versions = lmdb_store::versions_of(element, logs_);
    Sibling chosen = choose(id, versions);
    note_read(chosen.dot, chosen.hlc);
    return {id, scratch = std::move(chosen.value), chosen.hlc, 0, versions.size() > 1};
  }
  const auto [dot, hlc, text] = *version;
  note_read(dot, hlc);
  json::Stored stored{id, text, hlc};
  if (text.size() >= json::kLargeTextBytes && dot != unfinished_) {
    // The timestamp tells a deposed leader's record from the one that has replaced it. A compaction changes neither
    // dot nor timestamp, but leaves a checksum near the end.
    constexpr size_t kEndBytes = 32;
    const uint64_t digest = plain_digest(key_.hash + key_.database, ElementKind::kJson, id, dot, 0);
    stored.version = mix64(mix64(digest, hash64(text.substr(text.size() - kEndBytes))), mix64(hlc.value, text.size()));
  }
  return stored;
}

void DocumentSource::expect_allocation(size_t bytes) {
  if (memory_ != nullptr) memory_->expect(bytes);
}

std::optional<json::Stored> DocumentSource::find(std::string_view id) {
  lmdb_store::ElementView found;
  if (elements_ == nullptr || !elements_->find(id, found)) return std::nullopt;
  std::string unused;
  return read(found, found.general ? resolved_.emplace_front() : unused);
}

bool DocumentSource::contains(std::string_view id) {
  lmdb_store::ElementView found;
  return elements_ != nullptr && elements_->find(id, found);
}

void DocumentSource::for_each_top_level(absl::FunctionRef<void(const json::Stored&)> visit) {
  if (elements_ == nullptr) return;
  const auto show = [&](const lmdb_store::ElementView& element) {
    if (memory_ != nullptr) memory_->charge_allocated(element.place.id.size() + element.value.size());
    visit({element.place.id, element.general ? std::string_view() : element.value, element.hlc});
    return true;
  };
  elements_->walk(edit_count(), false, show);
}

uint64_t DocumentSource::rank(std::string_view id) {
  return elements_->rank(lmdb_store::place_by_id(ElementKind::kJson, id));
}

uint64_t DocumentSource::edit_count() {
  return may_have_edits() ? rank(json::tagged(std::string(kJsonEditPrefix), json::kEndTag)) : 0;
}

void DocumentSource::walk(uint64_t rank, std::string_view prefix, absl::FunctionRef<bool(const json::Stored&)> visit) {
  std::string scratch;
  elements_->walk(rank, false, [&](const lmdb_store::ElementView& element) {
    return element.place.id.starts_with(prefix) && visit(read(element, scratch));
  });
}

void DocumentSource::copy_edits(std::string_view id, KeyState& out) {
  const std::string prefix = json::address_of_element(id);
  elements_->walk(rank(prefix), false, [&](const lmdb_store::ElementView& element) {
    if (!element.place.id.starts_with(prefix)) return false;
    if (json::element_of_edit(element.place.id) == id)
      out.add({ElementKind::kJson, std::string(element.place.id), lmdb_store::versions_of(element, logs_)});
    return true;
  });
}

// --- EvaluatedDocument

EvaluatedDocument::EvaluatedDocument(EvaluationState& state, const KeyRef& key)
    : DocumentSource(document_elements(state.view, key), state.keyspace.logs(), key), conflicts_(state.conflicts) {
  const LoadedKey& loaded = state.view.load(key);
  unfinished_ = state.writes.dot();
  memory_ = &state.writes.memory;
  may_have_edits_ = loaded.exists && loaded.kind == ElementKind::kJson &&
                    (loaded.is_decoded || (loaded.collection_form.met & lmdb_store::kMetEdits) != 0);
  if (!may_have_edits_ || !loaded.is_collection || !loaded.is_applied()) return;
  // The digest covers the dots of all versions. The timestamp tells apart equal dots from before a restore.
  const uint64_t name = mix64(key.hash, key.database);
  version_ = {name, mix64(name, mix64(loaded.collection_form.digest, loaded.collection_form.latest.value))};
}

Sibling EvaluatedDocument::choose(std::string_view id, const Versions& versions) {
  // A choice among siblings depends on the policy, and a STRONG read must record it.
  if (!needs_no_resolution(versions)) version_.reset();
  return conflicts_.choose(key_, ElementKind::kJson, id, versions, true);
}

std::string EvaluatedDocument::text() try {
  uint64_t bytes = 0;
  for_each_top_level([&bytes](const json::Stored& member) { bytes += member.bytes.size(); });
  memory_->expect(2 * bytes);  // a text that grows is copied
  return json::document_text(*this);
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

uint64_t EvaluatedDocument::for_each_copied_edit(uint64_t first, uint64_t end,
                                                 absl::FunctionRef<bool(const Element&)> visit) try {
  json::Budget budget = json::Budget::unlimited();
  json::Document document(*this, budget);
  while (first < end) {
    const json::Stored& edit = document.elements().at(kJsonEditPrefix, first++);
    if (!document.has_lost(edit.id) && !visit({edit.id, edit.bytes})) break;
  }
  return first;
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

std::vector<Sibling> member_siblings(lmdb_store::ElementsReader& elements, const lmdb_store::LogDictionary& logs,
                                     const KeyRef& key, std::string_view id) try {
  using Side = json::Document::Side;
  std::vector<Sibling> siblings;
  SiblingVariant source(&elements, logs, key);
  for (; source.age < std::max<size_t>(source.most_siblings, 2); ++source.age) {
    json::Budget budget = json::Budget::unlimited();
    json::Document document(source, budget, source.age == 0 ? Side::kWinner : Side::kLoser);
    json::Node node = document.element(id);
    source.newest = {};
    if (!document.exists(node)) break;
    const bool is_root_object = node.depth == 0 && document.type(node) == json::Type::kObject;
    std::string text = is_root_object ? std::string(json::kObjectRoot) : json::text_of(document, node);
    if (!std::ranges::contains(siblings, text, &Sibling::value))
      siblings.insert(siblings.begin(), source.newest)->value = std::move(text);
  }
  return siblings;
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

}  // namespace capstan
