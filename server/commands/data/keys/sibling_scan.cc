#include "server/commands/data/keys/sibling_scan.h"

#include <algorithm>
#include <set>

#include "formats/json/elements.h"
#include "quorum/model/json_elements.h"
#include "server/commands/data/common/slicing.h"
#include "server/table/call.h"

namespace capstan {
namespace {

constexpr size_t kSearchedBytesPerElement = 256;  // for the budget of a slice

// The search within one key, which may change between two steps.
class SiblingSearch {
 public:
  // Ends at the first conflict, which may also be in a string, a JSON root or the key's type.
  SiblingSearch() = default;
  // Collects the names of up to `count` elements instead. `with_all_members` adds the JSON members without siblings.
  SiblingSearch(uint64_t count, bool with_all_members) : wanted_names_(count), with_all_members_(with_all_members) {}

  // Adds its work to `spent`. After kAgain or kFetch, call it again.
  Outcome step(Evaluation& eval, const KeyRef& key, uint64_t& spent) {
    const LoadedKey& loaded = eval.view().load(key);
    spent += 1 + (loaded.row != nullptr ? loaded.row->payload().size() / kSearchedBytesPerElement : 0);
    if (!loaded.exists || loaded.long_string != nullptr) return Outcome::kDone;
    finished_ = wanted_names_ == 0 && loaded.is_decoded &&
                (loaded.state->has_type_conflict() || (loaded.kind == ElementKind::kString &&
                                                       siblings_of(loaded.string_versions(), loaded.kind).size() > 1));
    const bool has_scores =
        loaded.kind == ElementKind::kScore && (loaded.is_decoded || loaded.collection_form.may_have_contested_scores());
    if (finished_ || !(has_scores || loaded.kind == ElementKind::kField || loaded.kind == ElementKind::kJson))
      return Outcome::kDone;
    if (loaded.kind != ElementKind::kJson) members_.clear();
    const uint64_t left = has_scores ? 0 : std::max(eval.view().element_count(), visited_) - visited_;
    const auto request = [&] { return eval.collections().read_ahead(key, visited_, std::min(left, kSliceBudget)); };
    if (!members_.empty()) {
      const auto siblings = member_siblings(eval.view().elements(), eval.keyspace().logs(), key, members_.back());
      if (siblings.size() > 1) add(loaded.kind, members_.back());
      members_.pop_back();
      spent += siblings.empty() ? 0 : siblings[0].value.size() / kSearchedBytesPerElement;
    } else if (next_) {
      if (read_ahead_.must_wait(request)) return Outcome::kFetch;
      visit_slice(eval, loaded, spent);
    }
    return finished_ || (!next_ && members_.empty()) ? Outcome::kDone : Outcome::kAgain;
  }
  bool found() const { return finished_; }
  const std::set<std::string>& names() const { return names_; }
  uint64_t name_bytes() const { return name_bytes_; }

 private:
  void add(ElementKind kind, std::string_view id) {
    constexpr uint64_t kBytesPerName = 64;
    const bool has_name = wanted_names_ > 0 && (kind != ElementKind::kJson || id != kJsonRootId);
    if (has_name && names_.emplace(id).second) name_bytes_ += kBytesPerName + id.size();
    finished_ = names_.size() >= wanted_names_;
  }

  void visit_slice(Evaluation& eval, const LoadedKey& loaded, uint64_t& spent) {
    const lmdb_store::LogDictionary& logs = eval.keyspace().logs();
    const bool is_json = loaded.kind == ElementKind::kJson;
    const bool has_edits = is_json && (loaded.is_decoded || (loaded.collection_form.met & lmdb_store::kMetEdits) != 0);
    const bool is_small = loaded.is_decoded || loaded.collection_form.count <= kSliceBudget;
    const std::string from = *std::exchange(next_, std::nullopt);
    const uint64_t word = visited_ == 0 ? 0 : lmdb_store::place_by_id(loaded.kind, from).word;
    const uint64_t limit = spent + kSliceBudget;
    const auto visit = [&](const lmdb_store::ElementView& element) {
      const std::string_view id = element.place.id;
      if (spent >= limit && (is_json_edit(loaded.kind, id) || element.place.word != word)) next_ = id;
      if (next_) return false;
      ++visited_;
      spent += 1 + element.value.size() / kSearchedBytesPerElement;
      if (is_json && !has_json_text(id) && !is_json_edit(id)) return true;
      if (is_json && with_all_members_) {
        add(loaded.kind, is_json_edit(id) ? json::element_of_edit(id) : id);
        return !finished_;
      }
      // Edits conflict without being siblings themselves, so their member has to be built. That takes one step, and a
      // large document therefore skips members without weak writes.
      if (has_edits && (is_small || element.general || !logs.at(element.dot.log).agreed())) {
        std::string member(is_json_edit(id) ? json::element_of_edit(id) : id);
        if (member != std::exchange(last_member_, member)) members_.push_back(std::move(member));
      }
      if (!element.has_several_versions() || is_json_edit(loaded.kind, id)) return true;
      const Versions versions = lmdb_store::versions_of(element, logs);
      if (!has_passed(deadline_of(versions), eval.now_ms()) && siblings_of(versions, loaded.kind).size() > 1)
        add(loaded.kind, id);
      return !finished_;
    };
    lmdb_store::ElementsReader& elements = eval.view().elements();
    if (has_edits && word == 0) {
      elements.walk(visited_ == 0 ? 0 : elements.rank({0, from}), false,
                    [&](const auto& element) { return is_json_edit(element.place.id) && visit(element); });
    }
    if (!next_ && !finished_) elements.scan(is_json ? std::max<uint64_t>(word, 1) : word, visit);
  }

  uint64_t wanted_names_ = 0;
  bool with_all_members_ = false;
  bool finished_ = false;  // it has found all that was wanted
  std::set<std::string> names_;
  uint64_t name_bytes_ = 0;
  uint64_t visited_ = 0;                  // elements
  std::optional<std::string> next_ = "";  // the id of the next element; nullopt after the last
  std::vector<std::string> members_;      // of a JSON document, still to be built
  std::optional<std::string> last_member_;
  SliceReadAhead read_ahead_;
};

struct SiblingScan final : CommandState {
  SiblingScan(uint64_t from, uint64_t count) : cursor(from), remaining(count) {}

  Outcome advance(Call& call, const KeyFilter& filter) {
    Evaluation& eval = call.eval();
    for (uint64_t spent = 0; remaining > 0 || !candidates.empty();) {
      if (spent >= kSliceBudget && call.state != nullptr) return Outcome::kAgain;
      if (candidates.empty()) {
        const uint64_t positions = std::min(remaining, kSliceBudget);
        if (read_ahead.must_wait([&] { return eval.databases().read_ahead(call.database, cursor, positions); }))
          return Outcome::kFetch;
        std::vector<Scanned> keys;
        eval.databases().scan(call.database, cursor, positions, keys);
        for (const Scanned& key : keys) {
          if (filter.matches(key.key, key.kind)) candidates.emplace_back(key.key);
        }
        remaining = cursor == 0 ? 0 : remaining - positions;
        spent += cursor == 0 ? keys.size() : positions;
        continue;
      }
      const KeyRef key(call.database, eval.keep(candidates.back()));
      eval.keyspace().rows().find(key.database, key.name, key.hash, true);  // the scan has just read its page
      const Outcome outcome = search.step(eval, key, spent);
      if (outcome == Outcome::kFetch) return outcome;
      if (outcome == Outcome::kAgain) continue;
      if (std::exchange(search, {}).found()) found_bytes += found.emplace_back(std::move(candidates.back())).size();
      candidates.pop_back();
    }
    call.reply().array(2);
    call.reply().bulk_integer(static_cast<int64_t>(cursor));
    call.reply().array(found.size());
    for (const std::string& key : found) call.reply().bulk(key);
    return Outcome::kDone;
  }
  HeldBytes held_bytes() const override { return {.working = found_bytes + found.capacity() * sizeof(std::string)}; }

  uint64_t cursor;
  uint64_t remaining;  // positions
  std::vector<std::string> candidates, found;
  uint64_t found_bytes = 0;
  SiblingSearch search;  // of the last candidate
  SliceReadAhead read_ahead;
};

struct ConflictListing final : CommandState {
  ConflictListing(uint64_t count, bool with_all_members) : search(count, with_all_members) {}

  Outcome advance(Call& call) {
    Outcome outcome = Outcome::kAgain;
    for (uint64_t spent = 0; outcome == Outcome::kAgain && (spent < kSliceBudget || call.state == nullptr);)
      outcome = search.step(call.eval(), call.key(1), spent);
    if (outcome != Outcome::kDone) return outcome;
    call.reply().array(search.names().size());
    for (const std::string& name : search.names()) call.reply().bulk(name);
    return outcome;
  }
  HeldBytes held_bytes() const override { return {.working = search.name_bytes()}; }

  SiblingSearch search;
};

// The existence of each member then depends on which root is kept. Precondition: the key is a loaded document.
bool has_differing_roots(Evaluation& eval, const KeyRef& key) {
  const std::vector<Sibling> roots = member_siblings(eval.view().elements(), eval.keyspace().logs(), key, kJsonRootId);
  return std::ranges::adjacent_find(roots, std::not_equal_to(), &Sibling::value) != roots.end();
}

}  // namespace

Outcome scan_for_siblings(Call& call, uint64_t cursor, const ScanOptions& options) {
  std::unique_ptr<CommandState> unsliced;
  std::unique_ptr<CommandState>& state = call.state != nullptr ? *call.state : unsliced;
  if (!state) state = std::make_unique<SiblingScan>(cursor, options.count);
  call.eval().dependencies().add_all_keys();
  call.eval().lookups().without_use();
  const LookupCounts lookups = call.eval().lookups().take();
  const Outcome outcome = static_cast<SiblingScan&>(*state).advance(call, options.filter);
  call.eval().lookups().restore(lookups);
  return outcome;
}

Outcome list_conflicting_elements(Call& call, uint64_t count) {
  std::unique_ptr<CommandState> unsliced;
  std::unique_ptr<CommandState>& state = call.state != nullptr ? *call.state : unsliced;
  Evaluation& eval = call.eval();
  eval.lookups().without_use();
  if (!state) {
    const KeyRef key = call.key(1);
    const LoadedKey& loaded = eval.view().load(key);
    const bool has_names = holds_numbers(loaded.kind) && has_id(loaded.kind);
    if (loaded.exists && !has_names && !(loaded.is_decoded && loaded.state->has_type_conflict()))
      return reply_wrong_type(call);
    const bool is_document = loaded.exists && loaded.kind == ElementKind::kJson;
    state = std::make_unique<ConflictListing>(count, is_document && has_differing_roots(eval, key));
  }
  const LookupCounts lookups = eval.lookups().take();
  const Outcome outcome = static_cast<ConflictListing&>(*state).advance(call);
  eval.lookups().restore(lookups);
  return outcome;
}

}  // namespace capstan
