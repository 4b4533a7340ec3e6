#include "server/feed/document_notes.h"

#include <set>

#include "formats/json/patch.h"
#include "lmdb-store/collections/inline_elements.h"
#include "server/eval/document_source.h"
#include "server/eval/state_elements.h"

namespace capstan::backup {
namespace {

void add_notes(lmdb_store::ElementsReader& elements, const lmdb_store::LogDictionary& logs, Change note,
               std::string_view changes, WantedNotes wanted, std::string& out) try {
  const KeyRef key(note.database, note.key);
  DocumentSource source(&elements, logs, key);
  json::Budget budget = json::Budget::unlimited();
  json::Document document(source, budget);
  std::set<std::string_view> members;
  std::vector<std::string> ids;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    Decoder body(change.body);
    for (ElementImage element; element.decode(body);) {
      if (is_json_edit(element.kind, element.id)) {
        members.insert(json::element_of_edit(element.id));
        ids.emplace_back(element.id);
      } else if (element.kind == ElementKind::kJson && has_json_text(element.id)) {
        std::string address = json::address_of_element(element.id);
        if (document.elements().next(address, address) == nullptr) continue;
        members.insert(element.id);
        ids.push_back(std::move(address));
      }
    }
  }
  if (ids.empty()) return;
  if (note.type == Change::Type::kReplace) ids.clear();  // the reader has all edits, so it needs no patches
  std::string body;
  const auto finish = [&](Change::Type type) {
    note.type = type;
    note.body = body;
    note.encode(out);
    body.clear();
  };
  if (wanted.members) {
    for (const std::string_view id : members) {
      const std::vector<Sibling> siblings = member_siblings(elements, logs, key, id);
      ElementImage image{ElementKind::kJson, id, {}};
      for (const Sibling& sibling : siblings)
        image.siblings.insert(image.siblings.begin(), {sibling.hlc, sibling.value});
      image.encode(body);
    }
    finish(Change::Type::kJsonMembers);
  }
  if (wanted.patches) {
    for (const json::Patch& patch : json::patches_for(document, ids)) patch.encode(body);
    finish(Change::Type::kJsonPatches);
  }
} catch (const json::Rejection& rejection) {
  throw lmdb_store::DamagedData(rejection.message);
}

}  // namespace

void add_document_notes(lmdb_store::Keyspace& keyspace, std::string_view changes, WantedNotes wanted,
                        std::string& out) {
  Decoder in(changes);
  Change first;
  if (!first.decode(in)) return;
  const lmdb_store::TableRow* const row = keyspace.rows().find(first.database, first.key, hash64(first.key), true).row;
  if (row == nullptr) return;
  const auto add = [&](lmdb_store::ElementsReader& elements) {
    add_notes(elements, keyspace.logs(), first, changes, wanted, out);
  };
  if (lmdb_store::CollectionForm form; parse_collection_form(row->payload(), form)) {
    if (form.large) return add(keyspace.collections().pages(form, row->sort_key));
    lmdb_store::InlineElements elements(form);
    add(elements);
  } else if (KeyState state; keyspace.reader().state_of(first.database, first.key, state)) {
    StateElements elements;
    elements.show(state, ElementKind::kJson);
    add(elements);
  }
}

}  // namespace capstan::backup
