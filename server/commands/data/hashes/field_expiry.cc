// The commands on the deadlines of hash fields (docs/internals/model.md, "Deadlines of fields").
#include <absl/container/flat_hash_set.h>
#include <absl/container/inlined_vector.h>

#include "formats/rdb/postponed_ttl.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/hashes/field_arguments.h"

namespace capstan {
namespace {

// The codes in the replies of HEXPIRE, HTTL and HPERSIST.
constexpr int64_t kNoSuchField = -2;
constexpr int64_t kNoDeadline = -1;
constexpr int64_t kConditionFailed = 0;
constexpr int64_t kDeadlineChanged = 1;
constexpr int64_t kFieldDeleted = 2;

// One command's changes to the fields of a hash. A field may be named several times.
class FieldEditor {
 public:
  FieldEditor(Call& call, const KeyRef& key) : call_(call), key_(key) {}

  std::optional<Element> find(std::string_view id) {
    if (!deleted_.empty() && deleted_.contains(id)) return std::nullopt;
    return call_.eval().collections().field(key_, id);
  }
  void remove(std::string_view id) { deleted_.insert(id); }
  // A time that is not in the future removes the field. Returns false then.
  bool expire_at(std::string_view id, int64_t at_ms) {
    if (at_ms <= call_.eval().now_ms()) {
      call_.eval().expired().fields += deleted_.insert(id).second ? 1 : 0;
      return false;
    }
    call_.eval().collections().set_deadline(key_, id, at_ms);
    event_ = "hexpire";
    return true;
  }
  // Returns false if the field had no deadline.
  bool persist(const Element& field) {
    if (field.expire_at_ms == kNeverExpires) return false;
    call_.eval().collections().set_deadline(key_, field.id, kNeverExpires);
    event_ = "hpersist";
    return true;
  }

  // Makes the removals, and reports the events.
  Outcome finish() {
    if (!event_.empty()) call_.eval().notifier().notify(EventClass::kHash, event_, key_);
    if (deleted_.empty()) return Outcome::kDone;
    absl::InlinedVector<std::string_view, 8> ids(deleted_.begin(), deleted_.end());
    std::sort(ids.begin(), ids.end());  // so that equal commands make equal records
    take_elements(call_, key_, ElementKind::kField, ids, "hdel");
    return Outcome::kDone;
  }

 private:
  Call& call_;
  const KeyRef& key_;
  absl::flat_hash_set<std::string_view> deleted_;
  std::string_view event_;
};

// Replies an array. `reply` writes the item for a field that exists; the others get null or kNoSuchField.
template <typename Reply>
Outcome reply_for_fields(Call& call, const KeyRef& key, FieldList fields, bool missing_is_null, Reply reply) {
  FieldEditor editor(call, key);
  call.reply().array(fields.size());
  for (const std::string_view id : fields) {
    if (const std::optional<Element> field = editor.find(id)) {
      reply(editor, *field);
    } else {
      missing_is_null ? call.reply().null() : call.reply().integer(kNoSuchField);
    }
  }
  return editor.finish();
}

template <bool seconds, bool absolute>
Outcome hexpire(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const std::optional<FieldExpireRequest> request = parse_field_expire(call, {seconds, absolute});
  if (!request) return Outcome::kDone;
  return reply_for_fields(call, key, request->fields, false, [&](FieldEditor& editor, const Element& field) {
    if (!request->condition.allow(field.expire_at_ms, request->at_ms)) return call.reply().integer(kConditionFailed);
    call.reply().integer(editor.expire_at(field.id, request->at_ms) ? kDeadlineChanged : kFieldDeleted);
  });
}

// Unlike TTL, these round up.
template <bool seconds, bool absolute>
Outcome httl(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const std::optional<FieldList> fields = parse_field_list(call);
  if (!fields) return Outcome::kDone;
  return reply_for_fields(call, key, *fields, false, [&](FieldEditor&, const Element& field) {
    if (field.expire_at_ms == kNeverExpires) return call.reply().integer(kNoDeadline);
    const int64_t left_ms = std::max<int64_t>(rdb::effective_time(field.expire_at_ms) - call.eval().now_ms(), 0);
    const int64_t time_ms = absolute ? field.expire_at_ms : left_ms;
    call.reply().integer(seconds ? time_ms / 1000 + (time_ms % 1000 != 0) : time_ms);
  });
}

Outcome hpersist(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const std::optional<FieldList> fields = parse_field_list(call);
  if (!fields) return Outcome::kDone;
  return reply_for_fields(call, key, *fields, false, [&](FieldEditor& editor, const Element& field) {
    call.reply().integer(editor.persist(field) ? kDeadlineChanged : kNoDeadline);
  });
}

Outcome hgetdel(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const std::optional<FieldList> fields = parse_field_list(call);
  if (!fields) return Outcome::kDone;
  return reply_for_fields(call, key, *fields, true, [&](FieldEditor& editor, const Element& field) {
    call.reply().bulk(field.value);
    editor.remove(field.id);
  });
}

Outcome hgetex(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const std::optional<FieldAccessRequest> request = parse_hgetex(call);
  if (!request) return Outcome::kDone;
  return reply_for_fields(call, key, request->fields, true, [&](FieldEditor& editor, const Element& field) {
    call.reply().bulk(field.value);
    if (request->at_ms) editor.expire_at(field.id, *request->at_ms);
    if (request->has_flag) editor.persist(field);
  });
}

bool meets_condition(Call& call, const KeyRef& key, const FieldAccessRequest& request) {
  using Condition = FieldAccessRequest::Condition;
  for (size_t i = 0; request.condition != Condition::kNone && i < request.fields.size(); i += 2) {
    const bool exists = call.eval().collections().peek(key, request.fields[i]).exists;
    if (exists != (request.condition == Condition::kAllExist)) return false;
  }
  return true;
}

// A deadline that has passed deletes the fields, after the same events as if they had been set first.
void set_fields(Call& call, const KeyRef& key, const FieldAccessRequest& request) {
  CollectionOperations& collections = call.eval().collections();
  const bool lives = !request.at_ms || *request.at_ms > call.eval().now_ms();
  absl::InlinedVector<Element, 4> fields;
  for (size_t i = 0; i < request.fields.size(); i += 2) {
    Element& field = fields.emplace_back(Element{request.fields[i], request.fields[i + 1]});
    if (request.at_ms && lives) field.expire_at_ms = *request.at_ms;
    if (request.has_flag) field.expire_at_ms = collections.field(key, field.id).value_or(field).expire_at_ms;
  }
  collections.put(key, ElementKind::kField, fields);
  call.eval().notifier().notify(EventClass::kHash, "hset", key);
  if (request.at_ms && lives) call.eval().notifier().notify(EventClass::kHash, "hexpire", key);
  if (lives) return;
  FieldEditor editor(call, key);
  for (const Element& field : fields) editor.expire_at(field.id, *request.at_ms);
  editor.finish();
}

Outcome hsetex(Call& call) {
  const std::optional<FieldAccessRequest> request = parse_hsetex(call);
  if (!request) return Outcome::kDone;
  if (request->at_ms && !can_expire_at(call, *request->at_ms)) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, ElementKind::kField).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const bool exists = lookup == Lookup::kFound;
  const bool sets = request->key_must_exist.value_or(exists) == exists && meets_condition(call, key, *request);
  if (sets) set_fields(call, key, *request);
  call.reply().integer(sets);
  return Outcome::kDone;
}

constexpr std::string_view kFieldListSyntax = "<key:key> FIELDS <numfields:integer> <field:string>…";

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "hash",
                                       .group = "hash",
                                       .complexity = "O(log N) per field",
                                       .elements = ElementKind::kField};

constexpr CommandSpec kCommands[] = {
    {.name = "hexpire",
     .arity = -6,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hexpire<true, false>>,
     .key_use = "RW UPDATE",
     .since = "7.4.0",
     .summary = "Gives fields a TTL in seconds",
     .syntax = "<key:key> <seconds:integer> [NX|XX|GT|LT] FIELDS <numfields:integer> <field:string>…",
     .new_expiry = expiry_argument<true, false>},
    {.name = "hexpireat",
     .arity = -6,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hexpire<true, true>>,
     .key_use = "RW UPDATE",
     .since = "7.4.0",
     .summary = "Makes fields expire at a Unix time in seconds",
     .syntax = "<key:key> <unix-time-seconds:unix-time> [NX|XX|GT|LT] FIELDS <numfields:integer> <field:string>…",
     .new_expiry = expiry_argument<true, true>},
    {.name = "hpexpire",
     .arity = -6,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hexpire<false, false>>,
     .key_use = "RW UPDATE",
     .since = "7.4.0",
     .summary = "Gives fields a TTL in milliseconds",
     .syntax = "<key:key> <milliseconds:integer> [NX|XX|GT|LT] FIELDS <numfields:integer> <field:string>…",
     .new_expiry = expiry_argument<false, false>},
    {.name = "hpexpireat",
     .arity = -6,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hexpire<false, true>>,
     .key_use = "RW UPDATE",
     .since = "7.4.0",
     .summary = "Makes fields expire at a Unix time in milliseconds",
     .syntax = "<key:key> <unix-time-milliseconds:unix-time> [NX|XX|GT|LT] FIELDS <numfields:integer> <field:string>…",
     .new_expiry = expiry_argument<false, true>},
    {.name = "httl",
     .arity = -5,
     .flags = kReadonly | kFast,
     .run = on_collection<ElementKind::kField, httl<true, false>>,
     .key_use = "RO ACCESS",
     .since = "7.4.0",
     .summary = "The seconds until fields expire",
     .syntax = kFieldListSyntax,
     .tips = "nondeterministic_output"},
    {.name = "hpttl",
     .arity = -5,
     .flags = kReadonly | kFast,
     .run = on_collection<ElementKind::kField, httl<false, false>>,
     .key_use = "RO ACCESS",
     .since = "7.4.0",
     .summary = "The milliseconds until fields expire",
     .syntax = kFieldListSyntax,
     .tips = "nondeterministic_output"},
    {.name = "hexpiretime",
     .arity = -5,
     .flags = kReadonly | kFast,
     .run = on_collection<ElementKind::kField, httl<true, true>>,
     .key_use = "RO ACCESS",
     .since = "7.4.0",
     .summary = "The Unix time in seconds at which fields expire",
     .syntax = kFieldListSyntax},
    {.name = "hpexpiretime",
     .arity = -5,
     .flags = kReadonly | kFast,
     .run = on_collection<ElementKind::kField, httl<false, true>>,
     .key_use = "RO ACCESS",
     .since = "7.4.0",
     .summary = "The Unix time in milliseconds at which fields expire",
     .syntax = kFieldListSyntax},
    {.name = "hpersist",
     .arity = -5,
     .flags = kWrite | kFast,
     .run = on_collection<ElementKind::kField, hpersist>,
     .key_use = "RW UPDATE",
     .since = "7.4.0",
     .summary = "Removes the TTL of fields",
     .syntax = kFieldListSyntax,
     .new_expiry = no_expiry},
    {.name = "hgetdel",
     .arity = -5,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hgetdel>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Replies the values of fields, and removes the fields",
     .syntax = kFieldListSyntax},
    {.name = "hgetex",
     .arity = -5,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kRemovesData,
     .run = on_collection<ElementKind::kField, hgetex>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Replies the values of fields, and changes their TTL",
     .syntax = "<key:key> [EX <seconds:integer>|PX <milliseconds:integer>|EXAT <unix-time-seconds:unix-time>|PXAT "
               "<unix-time-milliseconds:unix-time>|PERSIST] FIELDS <numfields:integer> <field:string>…"},
    {.name = "hsetex",
     .arity = -6,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = hsetex,
     .key_use = "RW UPDATE",
     .since = "8.0.0",
     .summary = "Sets fields together with their TTL",
     .syntax =
         "<key:key> [NX|XX] [FNX|FXX] [EX <seconds:integer>|PX <milliseconds:integer>|EXAT "
         "<unix-time-seconds:unix-time>|PXAT "
         "<unix-time-milliseconds:unix-time>|KEEPTTL] FIELDS <numfields:integer> (<field:string> <value:string>)…",
     .is_conditional = hsetex_is_conditional},
};

}  // namespace

CommandFamily field_expiry_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
