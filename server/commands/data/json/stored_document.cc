#include "server/commands/data/json/stored_document.h"

namespace capstan::json {

StoredDocument::StoredDocument(Request& request, size_t key_index)
    : request_(request),
      key_(request.call.key(key_index)),
      stored_(request.call.eval().collections().find(key_, ElementKind::kJson)),
      source_(request.call.eval().document(key_)),
      document_(source_, request.budget) {}

StoredDocument::~StoredDocument() = default;

bool StoredDocument::check_type() { return !has_wrong_type() || request_.fail_wrong_type(); }

Editor& StoredDocument::editor(bool changes_once) {
  if (editor_) return *editor_;
  Evaluation& eval = request_.call.eval();
  WriteOptions options{eval.log(), eval.dependencies().replicated()};
  // The other policies decide between whole members, so each write must leave a whole member.
  const Policy policy = options.is_replicated ? eval.conflicts().policy(key_) : Policy::kLww;
  options.stores_edits = policy == Policy::kLww || policy == Policy::kUnion || policy == Policy::kConcat;
  options.changes_once = changes_once;
  options.max_member_bytes = request_.call.max_string_bytes;
  // A weak transaction is one record of at most 512 MiB. A STRONG one stages its edits as bulk writes.
  constexpr size_t kMostWeakBytes = size_t{384} << 20;
  if (!options.log.agreed())
    options.room_for_edits = kMostWeakBytes - std::min(kMostWeakBytes, eval.effects().kept_bytes());
  return editor_.emplace(document_, options, request_.written);
}

bool StoredDocument::prepare() {
  if (!editor_) return true;
  editor_->finish();
  // A member has two elements, and so has the document itself.
  if (const int64_t added = editor_->added_top_members().value_or(0);
      added > 0 && stored_.size - source_.edit_count() + 2 * added > 2 * kMaxTopMembers + 2)
    return request_.fail(kTooWide);
  size_t longest = 0;
  document_.elements().for_each_put([&](const Stored& element) { longest = std::max(longest, element.bytes.size()); });
  return longest <= request_.call.max_string_bytes ||
         request_.fail("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
}

void StoredDocument::write(std::string_view event) {
  Evaluation& eval = request_.call.eval();
  const ElementBuffer& elements = document_.elements();
  absl::InlinedVector<ElementChange, 8> changes;
  elements.for_each_put([&](const Stored& element) {
    changes.push_back({eval.keep(element.id), eval.keep(element.bytes)});
  });
  for (const std::string_view id : elements.removals()) changes.push_back({eval.keep(id), std::nullopt});
  bool has_changed = !changes.empty();
  if (has_changed) eval.collections().change(key_, ElementKind::kJson, {changes.data(), changes.size()});
  elements.for_each_amendment([&](const Stored& element) {
    eval.collections().amend(key_, ElementKind::kJson, eval.keep(element.id), eval.keep(element.bytes));
  });
  elements.for_each_increment([&](const ElementBuffer::Increment& increment) {
    eval.collections().add(key_, ElementKind::kJson, eval.keep(increment.id), increment.addend, increment.sum);
    has_changed = true;
  });
  if (has_changed) eval.notifier().notify(EventClass::kModule, event, key_);
}

bool StoredDocument::save(std::string_view event) {
  if (!prepare()) return false;
  write(event);
  return true;
}

Target::~Target() = default;

bool Target::open(size_t path_index) {
  if (!request.path_at(path_index, path) || !document.check_type()) return false;
  matches = document.find(path);
  return true;
}

}  // namespace capstan::json
