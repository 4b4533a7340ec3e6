#include "server/commands/data/keys/siblings.h"

#include <algorithm>
#include <map>
#include <set>

#include "formats/json/text.h"
#include "formats/streams/stream_layout.h"
#include "quorum/model/json_elements.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/version_text.h"
#include "server/commands/data/keys/sibling_context.h"
#include "server/commands/data/keys/sibling_scan.h"
#include "server/commands/data/sorted_sets/sorted_set.h"
#include "server/eval/state_elements.h"
#include "server/eval/version_editor.h"

namespace capstan {
namespace {

using FieldName = std::optional<std::string_view>;

// Reads `key [FIELD f]`, followed by exactly `trailing` arguments. False: a syntax error.
bool parse_sibling_target(std::span<const std::string_view> args, size_t trailing, FieldName& field) {
  if (args.size() == 4 + trailing && same_word(args[2], "field")) field = args[3];
  return field || args.size() == 2 + trailing;
}

SlotTable::Epoch table_epoch_of(const Call& call) {
  return call.router != nullptr ? call.router->table().epoch() : SlotTable::kFirstEpoch;
}

// Without FIELD, a JSON document stands for its root.
bool fits_target(ElementKind kind, FieldName field) {
  if (kind == ElementKind::kJson) return !field || !field->starts_with(kJsonInternalByte);
  return holds_numbers(kind) && has_id(kind) == field.has_value();
}

std::string_view target_id(ElementKind kind, FieldName field) {
  return field.value_or(kind == ElementKind::kJson ? kJsonRootId : "");
}

// Whether it is the element with that id, or an edit within it.
bool belongs_to(const ElementState& element, std::string_view id) {
  return id == (is_json_edit(element.kind, element.id) ? json::element_of_edit(element.id) : element.id);
}

// Whether SIBLINGS shows the element for that kind and id: as one of its values, or as a part of another type.
bool is_listed(const ElementState& element, ElementKind kind, std::string_view id, int64_t now_ms) {
  if (element.kind != kind) return element.kind != ElementKind::kTtl;
  return belongs_to(element, id) && !has_passed(deadline_of(element.versions), now_ms);
}

// --- SIBLINGS

// Returns the state with the edits of a JSON document applied to its members.
KeyState with_edits_applied(Call& call, const KeyState& state) {
  std::set<std::string_view> edited;
  for (const ElementState& element : state.elements()) {
    if (is_json_edit(element.kind, element.id)) edited.insert(json::element_of_edit(element.id));
  }
  KeyState applied;
  for (const ElementState& element : state.elements()) {
    if (element.kind != ElementKind::kJson || !(is_json_edit(element.id) || edited.contains(element.id)))
      applied.add(element);
  }
  StateElements elements;
  elements.show(state, ElementKind::kJson);
  for (const std::string_view id : edited) {
    Versions versions;
    // A version for each sibling. The counters of the timestamps keep their order.
    std::vector<Sibling> siblings = member_siblings(elements, call.eval().keyspace().logs(), call.key(1), id);
    for (Sibling& sibling : siblings) {
      const Hlc written = versions.empty() ? sibling.hlc : std::max(sibling.hlc, Hlc{versions.back().hlc.value + 1});
      versions.push_back({{sibling.dot.log, versions.size() + 1}, written, false, std::move(sibling.value), {}});
    }
    std::ranges::sort(versions, {}, &Version::dot);
    if (!versions.empty()) applied.add({ElementKind::kJson, std::string(id), std::move(versions)});
  }
  return applied;
}

// Returns the type whose siblings the command lists. In a type conflict it may be a hidden one, or an absent one.
std::optional<ElementKind> listed_kind(const KeyState& state, ElementKind visible, FieldName field) {
  const bool fits = fits_target(visible, field);
  if (!state.has_type_conflict()) return fits ? std::optional(visible) : std::nullopt;
  if (!field) return ElementKind::kString;
  if (fits && state.find(visible, *field) != nullptr) return visible;
  for (const ElementKind kind : {ElementKind::kScore, ElementKind::kJson}) {
    if (fits_target(kind, field) && state.find(kind, *field) != nullptr) return kind;
  }
  return ElementKind::kField;
}

void write_sibling_value(resp::Writer& reply, ElementKind kind, std::string_view value) {
  kind == ElementKind::kScore ? reply.real(score_of(Element{{}, value})) : reply.bulk(value);
}

void write_sibling_source(resp::Writer& reply, Dot dot, Hlc hlc) {
  dot.log.agreed() ? reply.bulk("strong") : reply.bulk(VersionText(dot.log.value).view());
  reply.integer(hlc.ms());
}

// Another type of the key is one sibling. Its value is an array: the type's name, then the contents. Of a
// stream these are the IDs of its entries. A JSON root has the name "$", and a Bloom filter has no contents.
void write_other_type(resp::Writer& reply, ElementKind kind, std::vector<const ElementState*>& elements) {
  std::sort(elements.begin(), elements.end(), [](const auto* a, const auto* b) { return a->id < b->id; });
  const bool with_ids = has_id(kind) && !ordered_by_id(kind);
  const bool with_values = kind != ElementKind::kMember;
  std::vector<std::pair<std::string_view, std::string>> contents;
  std::pair<Hlc, Dot> newest;
  for (const ElementState* const element : elements) {
    std::vector<Sibling> siblings = siblings_of(element->versions, kind);
    if (!holds_numbers(kind)) siblings.erase(siblings.begin(), siblings.end() - 1);
    for (Sibling& sibling : siblings) {
      newest = std::max(newest, {sibling.hlc, sibling.dot});
      if (kind == ElementKind::kEntry) {
        if (stream_section(element->id) != StreamSection::kEntries) continue;
        sibling.value = StreamIdText(read_stream_id(element->id)).view();
      }
      if (kind == ElementKind::kBloom || (kind == ElementKind::kJson && !has_json_text(element->id))) continue;
      contents.emplace_back(
          kind == ElementKind::kJson && element->id == kJsonRootId ? std::string_view("$") : element->id,
          std::move(sibling.value));
    }
  }
  reply.array(3);
  reply.array(1 + contents.size() * (with_ids && with_values ? 2 : 1));
  reply.bulk(kind_name(kind));
  for (const auto& [id, value] : contents) {
    if (with_ids) reply.bulk(id);
    if (with_values) write_sibling_value(reply, kind, value);
  }
  write_sibling_source(reply, newest.second, newest.first);
}

void write_siblings(Call& call, const KeyState& state, ElementKind kind, FieldName field) {
  const std::string_view id = target_id(kind, field);
  SiblingContext context{kind, {}, table_epoch_of(call)};
  std::vector<Sibling> siblings;
  std::map<ElementKind, std::vector<const ElementState*>> other_types;
  const int64_t now_ms = call.eval().now_ms();
  std::optional<KeyState> applied;
  for (const ElementState& element : state.elements()) {
    if (is_listed(element, kind, id, now_ms)) context.add(element.versions);
    if (!applied && is_json_edit(element.kind, element.id)) applied = with_edits_applied(call, state);
  }
  for (const ElementState& element : (applied ? *applied : state).elements()) {
    if (!is_listed(element, kind, id, now_ms)) continue;
    if (element.kind == kind) {
      siblings = siblings_of(element.versions, kind);
    } else {
      other_types[element.kind].push_back(&element);
    }
  }
  resp::Writer& reply = call.reply();
  reply.array(2);
  reply.bulk(context.encode(call.args[1], field.value_or("")));
  reply.array(siblings.size() + other_types.size());
  for (const Sibling& sibling : siblings) {
    reply.array(3);
    write_sibling_value(reply, kind, sibling.value);
    write_sibling_source(reply, sibling.dot, sibling.hlc);
  }
  for (auto& [other, elements] : other_types) write_other_type(reply, other, elements);
}

// key FIELDS [COUNT n]
Outcome list_fields_with_siblings(Call& call) {
  if (call.args.size() == 3) return list_conflicting_elements(call, UINT64_MAX);
  if (call.args.size() != 5 || !same_word(call.args[3], "count")) return reply_syntax_error(call);
  const std::optional<int64_t> count = resp::parse_integer(call.args[4]);
  if (!count || *count < 1) return reply_error(call, "ERR COUNT must be a positive integer");
  return list_conflicting_elements(call, static_cast<uint64_t>(*count));
}

Outcome list_siblings(Call& call) {
  if (call.args.size() > 2 && same_word(call.args[2], "fields")) return list_fields_with_siblings(call);
  FieldName field;
  if (!parse_sibling_target(call.args, 0, field)) return reply_syntax_error(call);
  KeyState state;
  ElementKind visible = field ? ElementKind::kField : ElementKind::kString;
  const Lookup lookup = call.eval().version_editor().read(call.key(1), field, state, visible);
  const std::optional<ElementKind> kind =
      lookup != Lookup::kWrongType ? listed_kind(state, visible, field) : std::nullopt;
  if (!kind && !field && holds_numbers(visible)) {
    return reply_error(call,
                       "WRONGTYPE the siblings of this key belong to its fields or members: list those in conflict "
                       "with SIBLINGS key FIELDS");
  }
  if (!kind) return reply_wrong_type(call);
  write_siblings(call, state, *kind, field);
  return Outcome::kDone;
}

// --- RESOLVE

struct ResolveRequest {
  FieldName field;
  SiblingContext context;
  std::string_view value;
  bool if_unchanged = false;

  std::string_view id() const { return target_id(context.kind, field); }
};

Result<ResolveRequest> parse_resolve(std::span<const std::string_view> args) {
  // Without the option, the number of arguments is odd.
  const bool if_unchanged = args.size() % 2 == 0 && same_word(args.back(), "ifunchanged");
  if (if_unchanged) args = args.first(args.size() - 1);
  FieldName field;
  if (!parse_sibling_target(args, 3, field) || !same_word(args[args.size() - 3], "context")) {
    return Error{ErrorCode::kInvalid, "ERR syntax error"};
  }
  std::optional<SiblingContext> context = SiblingContext::decode(args[args.size() - 2], args[1], field.value_or(""));
  if (!context || !fits_target(context->kind, field)) {
    return Error{ErrorCode::kInvalid,
                 "ERR invalid context: pass the one that SIBLINGS returned for this key and field"};
  }
  return ResolveRequest{field, std::move(*context), args.back(), if_unchanged};
}

// Whether the value was written or deleted after SIBLINGS. A STRONG read that has discarded losers is no such change.
bool has_changed(const KeyState& state, const ResolveRequest& request, int64_t now_ms) {
  bool exists = false;
  for (const ElementState& element : state.elements()) {
    if (!is_listed(element, request.context.kind, request.id(), now_ms)) continue;
    exists = true;
    if (!std::ranges::all_of(element.versions, [&](const Version& each) { return request.context.covers(each); }))
      return true;
  }
  return !exists && request.context.clock != Clock();
}

// Only versions that this replica holds are named, so the record never refers to a dot outside its context.
void replace_siblings(Call& call, const KeyState& state, const ResolveRequest& request, std::string_view value) {
  const KeyRef key = call.key(1);
  const ElementKind kind = request.context.kind;
  const auto was_listed = [&](const Version& version) { return request.context.covers(version); };
  std::vector<Dot> replaced;
  Element resolved{request.id(), value};
  if (const ElementState* const element = state.find(kind, request.id())) {
    if (const int64_t at_ms = deadline_of(element->versions); !has_passed(at_ms, call.eval().now_ms()))
      resolved.expire_at_ms = at_ms;
    for (const Version& version : element->versions) {
      if (was_listed(version)) replaced.push_back(version.dot);
    }
  }
  VersionEditor& editor = call.eval().version_editor();
  editor.replace(key, kind, resolved, std::move(replaced));
  for (const ElementState& other : state.elements()) {
    const bool is_own_edit = other.id != request.id() && belongs_to(other, request.id());
    if ((other.kind == kind && !is_own_edit) || other.kind == ElementKind::kTtl) continue;
    if (std::all_of(other.versions.begin(), other.versions.end(), was_listed))
      editor.remove(key, other.kind, call.eval().keep(other.id));
  }
  if (kind == ElementKind::kString) return call.eval().notifier().notify(EventClass::kString, "set", key);
  call.eval().notifier().notify(event_class(kind),
                                kind == ElementKind::kField  ? "hset"
                                : kind == ElementKind::kJson ? "json.set"
                                                             : "zadd",
                                key);
}

Outcome resolve_siblings(Call& call) {
  const Result<ResolveRequest> request = parse_resolve(call.args);
  if (!request) return reply_error(call, request.error().message);
  const ElementKind kind = request->context.kind;
  std::string_view value = request->value;
  if (kind == ElementKind::kScore) {
    const std::optional<double> score = score_argument(call, call.args.size() - (request->if_unchanged ? 2 : 1));
    if (!score) return Outcome::kDone;
    value = keep_score(call, *score);
  } else if (kind == ElementKind::kJson) {
    const Result<std::string> text = json::element_text(request->id(), value);
    if (!text) return reply_error(call, text.error().message);
    value = call.eval().keep(*text);
  }
  VersionEditor& editor = call.eval().version_editor();
  if (!request->context.may_have_moved(table_epoch_of(call)) && !editor.has_seen(request->context.clock)) {
    return reply_error(call, "STALE this replica has not received all siblings in the context yet");
  }
  KeyState state;
  ElementKind visible = kind;
  const Lookup lookup = editor.read(call.key(1), request->field, state, visible);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  if (visible != kind && !state.has_type_conflict()) return reply_wrong_type(call);
  if (request->if_unchanged && has_changed(state, *request, call.eval().now_ms()))
    return reply_error(call, "MISMATCH the value was written or deleted after SIBLINGS: list its siblings again");
  // A record has one mutation per element, so it cannot amend one sibling and add another.
  const ElementEffect* const earlier = call.eval().effects().find(call.database, call.args[1], kind, request->id());
  if (earlier != nullptr && earlier->amends()) {
    return reply_error(call, "ERR RESOLVE cannot follow a partial update of the same value in one transaction");
  }
  replace_siblings(call, state, *request, value);
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "keyspace",
                                       .group = "generic",
                                       .complexity = "O(N) for N siblings"};

constexpr CommandSpec kCommands[] = {
    {.name = "siblings",
     .arity = -2,
     .flags = kReadonly | kTrailingLevel,
     .run = list_siblings,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .complexity = "O(N) for N siblings, or with FIELDS for N elements",
     .summary = "Lists the concurrent values of a string, hash field or score, or the fields that have some",
     .syntax = "<key:key> [FIELD <field:string>|FIELDS [COUNT <count:integer>]]"},
    {.name = "resolve",
     .arity = -5,
     .flags = kWrite | kDenyOom | kTrailingLevel,
     .traits = kResolvesSiblings,
     .run = resolve_siblings,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Replaces the values that SIBLINGS listed with one value",
     .syntax = "<key:key> [FIELD <field:string>] CONTEXT <context:string> <value:string> [IFUNCHANGED]"},
};

}  // namespace

CommandFamily sibling_commands() { return {kCommands, kDefaults}; }

std::optional<Clock> required_clock(const CommandSpec& spec, std::span<const std::string_view> args,
                                    SlotTable::Epoch table_epoch) {
  if (!spec.is(kResolvesSiblings)) return std::nullopt;
  const Result<ResolveRequest> request = parse_resolve(args);
  if (!request || request->context.may_have_moved(table_epoch)) return std::nullopt;
  return request->context.clock;
}

}  // namespace capstan
