#include "server/commands/data/json/stored_document.h"

#include <algorithm>

#include "quorum/model/json_elements.h"
#include "server/commands/data/common/string_reply.h"
#include "server/json/elements.h"
#include "server/json/parser.h"
#include "server/json/printer.h"

namespace capstan::json {

constexpr size_t kStepsPerWrite = 16;

StoredDocument::StoredDocument(Request& request, size_t key_index)
    : request_(request), key_(request.call.key(key_index)), stored_(collections().find(key_, ElementKind::kJson)) {}

StoredDocument::~StoredDocument() = default;

// --- loading

// Siblings are no conflict during the walk, but later reads choose among them again.
void StoredDocument::for_each_id(absl::FunctionRef<void(std::string_view)> visit) {
  ConflictResolver& conflicts = request_.call.eval().conflicts();
  conflicts.ignore_values();
  collections().for_each(key_, [&](const Element& element) { visit(element.id); });
  conflicts.ignore_values(false);
}

bool StoredDocument::load_value(std::string_view text, Need need, unsigned depth, Value& out) {
  if (need == Need::kExistence) return request_.spend(1);
  if (!request_.spend(1 + text.size() / 16)) return false;
  if (need == Need::kText && is_compact(text, depth)) {
    if (!request_.held.add({1, text.size()})) return request_.fail(kTooLarge);
    out = Value::of(Unparsed{std::string(text)});
    return true;
  }
  const size_t values_before = request_.held.values;
  Result<Value> value = parse(text, request_.held, depth);
  if (!value && value.error().message != kTooLarge)
    return request_.fail("ERR a stored part of the document is not valid JSON; overwrite or delete it");
  return request_.take(std::move(value), out) && request_.spend(2 * (request_.held.values - values_before));
}

bool StoredDocument::load_member(std::string_view name, std::string_view text, Need need) {
  Object& members = *root_.as<Object>();
  members.push_back({std::string(name), {}});
  return load_value(text, need, 1, members.back().value);
}

bool StoredDocument::load_all(Need need) {
  Elements elements;
  Size size;
  bool fits = true;
  const auto copy = [&](std::string_view id, std::string_view value) {
    fits = fits && (id.starts_with(kJsonInternalByte) || size.add({1, id.size() + value.size()}));
    if (fits) elements.emplace_back(id, std::string(value));
    return fits;
  };
  if (need == Need::kExistence) {
    for_each_id([&](std::string_view id) { copy(id, {}); });
    for (auto& [id, value] : elements) {
      if (fits && id.starts_with(kJsonOrderPrefix)) value = collections().element(key_, id).value_or("");
    }
  } else {
    collections().walk(key_, 0, false, [&](const Element& element) { return copy(element.id, element.value); });
  }
  if (!fits) return request_.fail(kTooLarge);
  for (const StoredMember& member : ordered_members(elements)) {
    if (!request_.spend(32 + member.name.size() / 16) || !load_member(member.name, member.text, need)) return false;
  }
  return true;
}

bool StoredDocument::load(Reach reach) {
  if (!is_usable(stored_.lookup)) return request_.fail_lookup(stored_.lookup);
  if (!exists() || reach.root <= Need::kExistence) return true;
  const std::string_view root_text = collections().element(key_, kJsonRootId).value_or(kObjectRoot);
  if (!root_text.starts_with('{')) return load_value(root_text, reach.root, 0, root_);
  root_ = Value::of(Object());
  if (reach.members.size() > kMaxTopMembers) return request_.fail(kTooWide);
  reach.simplify();
  for (const auto& [name, need] : reach.members) {
    std::optional<std::string_view> text;
    if (need != Need::kExistence) {
      text = collections().element(key_, name);
    } else if (collections().peek(key_, name).exists) {
      text.emplace();
    }
    if (!request_.spend(4) || (text && !load_member(name, *text, need))) return false;
  }
  return reach.all == Need::kNothing || load_all(reach.all);
}

bool StoredDocument::find(const Path& path, Matches& out) {
  return !exists() || request_.take(select(root_, path, request_.budget), out);
}

// --- changes

std::string_view StoredDocument::element_of(const Match& match) {
  return match.depth > 0 && root_.is<Object>() ? (*root_.as<Object>())[match.top].name : kJsonRootId;
}

void StoredDocument::mark(const Match& match) {
  const std::string_view id = element_of(match);
  root_changed_ |= id == kJsonRootId;
  mark_member(id);
}

void StoredDocument::mark_member(std::string_view name) {
  // prepare() fails if the budget is exhausted.
  if (!root_changed_ && request_.budget.spend_bytes(name.size())) marks_[std::string(name)].increments.clear();
}

void StoredDocument::mark_increment(const Match& match, const Number& addend) {
  const bool is_element = match.depth == (root_.is<Object>() ? 1 : 0);
  if (!is_element || root_changed_) return mark(match);
  const auto [marked, is_new] = marks_.try_emplace(std::string(element_of(match)));
  std::vector<Increment>& increments = marked->second.increments;
  // prepare() fails if the budget is exhausted.
  if (request_.budget.spend(kStepsPerWrite) && (is_new || !increments.empty()))
    increments.push_back({addend, print(*match.value).value()});
}

bool StoredDocument::make_room(const Value& value, unsigned depth) {
  if (depth + depth_of(value) > kMaxDepth) return request_.fail(kTooDeep);
  const Size size = size_of(value);
  return request_.held.add(size) ? request_.spend(size.values + size.bytes / 32) : request_.fail(kTooLarge);
}

void StoredDocument::release(const Value& value) {
  if (value.is_null()) return;  // it may stand for a value that was not loaded
  const Size size = size_of(value);
  request_.held.values -= std::min(request_.held.values, size.values);
  request_.held.bytes -= std::min(request_.held.bytes, size.bytes);
}

// --- writing

void StoredDocument::put(std::string_view id, std::string value) { puts_.emplace_back(id, std::move(value)); }

void StoredDocument::remove_if_stored(std::string_view id) {
  if (collections().peek(key_, id).exists) removals_.emplace_back(id);
}

bool StoredDocument::prepare_root() {
  if (!request_.take(elements_of(root_), puts_)) return false;
  if (stored_.lookup != Lookup::kFound) return true;
  const Object none;
  const MemberIndex members(root_.is<Object>() ? *root_.as<Object>() : none);
  for_each_id([&](std::string_view id) {
    if (id == kJsonRootId || (id == kJsonNextId && root_.is<Object>())) return;
    if (!members.find(id.starts_with(kJsonOrderPrefix) ? id.substr(kJsonOrderPrefix.size()) : id))
      removals_.emplace_back(id);
  });
  return true;
}

bool StoredDocument::prepare_value(std::string_view id, const Value& value, const Mark& mark) {
  if (!mark.increments.empty()) return true;
  std::string text;
  if (!request_.take(print(value), text)) return false;
  put(id, std::move(text));
  return true;
}

bool StoredDocument::prepare_members() {
  if (!root_.is<Object>()) return prepare_value(kJsonRootId, root_, marks_.begin()->second);  // an increment
  std::optional<uint64_t> next;
  size_t added = 0;
  for (const Member& member : *root_.as<Object>()) {
    const auto marked = marks_.find(std::string_view(member.name));
    if (marked == marks_.end()) continue;
    marked->second.remains = true;
    if (!prepare_value(member.name, member.value, marked->second)) return false;
    if (collections().peek(key_, member.name).exists) continue;
    if (!next) next = decode_position(collections().element(key_, kJsonNextId).value_or(""));
    put(order_id(member.name), encode_position((*next)++));
    ++added;
  }
  if (next) put(kJsonNextId, encode_position(*next));
  for (const auto& [name, marked] : marks_) {
    if (marked.remains) continue;
    remove_if_stored(name);
    remove_if_stored(order_id(name));
  }
  // A member has two elements, and so has the document itself.
  if (added > 0 && stored_.size + 2 * added > 2 * kMaxTopMembers + 2 + removals_.size()) return request_.fail(kTooWide);
  // A concurrent DEL may have taken the root, and the key must outlast its last member.
  if (!removals_.empty() && !collections().peek(key_, kJsonRootId).exists) put(kJsonRootId, std::string(kObjectRoot));
  return true;
}

bool StoredDocument::prepare() {
  if (!request_.spend(1) || !(root_changed_ ? prepare_root() : marks_.empty() || prepare_members())) return false;
  if (!request_.spend(kStepsPerWrite * puts_.size())) return false;
  for (const auto& [id, value] : puts_) {
    if (has_json_text(id) && !request_.written.add({0, value.size()})) return request_.fail(kTooLarge);
    if (value.size() > request_.call.max_string_bytes)
      return request_.fail("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  return true;
}

void StoredDocument::write(std::string_view event) {
  Evaluation& eval = request_.call.eval();
  std::vector<ElementChange> changes;
  changes.reserve(puts_.size() + removals_.size());
  for (const auto& [id, value] : puts_) changes.push_back({eval.keep(id), eval.keep(value)});
  for (const std::string& id : removals_) changes.push_back({eval.keep(id), std::nullopt});
  if (!changes.empty()) collections().change(key_, ElementKind::kJson, changes);
  bool has_changed = !changes.empty();
  for (const auto& [id, marked] : marks_) {
    for (const auto& [addend, sum] : marked.increments)
      collections().add(key_, ElementKind::kJson, eval.keep(id), addend, sum);
    has_changed |= !marked.increments.empty();
  }
  if (has_changed) eval.notifier().notify(EventClass::kModule, event, key_);
}

bool StoredDocument::save(std::string_view event) {
  if (!prepare()) return false;
  write(event);
  return true;
}

Target::~Target() = default;

bool Target::open(Use use, size_t path_index) {
  return request.path_at(path_index, path) && document.load(Reach(path, use)) && document.find(path, matches);
}

}  // namespace capstan::json
