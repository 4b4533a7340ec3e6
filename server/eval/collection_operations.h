// Reads and writes of hashes, sets, lists, sorted sets and streams, which differ only in the kind of their elements.
//
// Ranks count from 0. Lists and streams are ordered by id, and sorted sets by score and then member. The order of a
// hash or set lasts until its next change. Reads by hash leave out the edits of a JSON document.
//
// A hash field that has expired is hidden, but it keeps its rank and counts towards the size until it is removed. So
// only at() and walk() show such fields. At STRONG, a command that depends on one removes it (docs/internals/model.md,
// "Expiry").
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "quorum/model/number.h"
#include "server/eval/evaluation_state.h"

namespace capstan {

struct CollectionRead {
  Lookup lookup = Lookup::kMissing;
  uint64_t size = 0;  // the number of elements, including expired fields
};

// An element, without a choice among its siblings.
struct ElementPeek {
  bool exists = false;
  std::optional<std::string_view> value;  // nullopt also if it has several versions
};

struct ElementChange {
  std::string_view id;
  std::optional<std::string_view> value;  // nullopt removes the element
};

class CollectionOperations {
 public:
  using Visitor = absl::FunctionRef<void(const Element&)>;
  using IdAt = absl::FunctionRef<std::string_view(size_t index)>;
  // A record removes no further expired fields once it has so many bytes of names.
  static constexpr uint64_t kMaxExpiredNameBytes = 2 << 20;

  explicit CollectionOperations(EvaluationState& state) : state_(state) {}

  // All other methods require that this has returned kFound or kMissing for the key, unless they say otherwise.
  CollectionRead find(const KeyRef& key, ElementKind kind);

  // --- reads; their results are valid until the next call, so use Evaluation::keep() to hold them longer
  std::optional<std::string_view> element(const KeyRef& key, std::string_view id);
  // The same with a hash field's deadline.
  std::optional<Element> field(const KeyRef& key, std::string_view id);
  // For commands that test for an element, overwrite it or remove it.
  ElementPeek peek(const KeyRef& key, std::string_view id);
  // Precondition: the rank exists.
  Element at(const KeyRef& key, uint64_t rank);
  void for_each(const KeyRef& key, Visitor visit);
  // Visits elements from that rank on, or back to the first, until `visit` returns false.
  void walk(const KeyRef& key, uint64_t rank, bool backwards, absl::FunctionRef<bool(const Element&)> visit);
  // The same without charging the elements to the MemoryMeter. For a visitor that copies them only into the reply.
  void walk_for_reply(const KeyRef& key, uint64_t rank, bool backwards, absl::FunctionRef<bool(const Element&)> visit);
  // The same for at most `count` elements, with one call less for each.
  void walk_for_reply(const KeyRef& key, uint64_t rank, bool backwards, uint64_t count, Visitor visit);
  // Of a list or stream: visits elements from the first whose id is not below `id`, until `visit` returns false.
  void walk_from(const KeyRef& key, std::string_view id, absl::FunctionRef<bool(const Element&)> visit);
  // Counts the elements before a place (lmdb_store::place_by_score, place_by_id), which need not be occupied.
  uint64_t rank(const KeyRef& key, const lmdb_store::Place& place);
  // HSCAN, SSCAN and ZSCAN: visits at least `count` elements from the cursor (53 bits) on, and returns the next cursor.
  // 0 is the start and the end. An element that exists from the first call to the last is visited.
  uint64_t scan(const KeyRef& key, uint64_t cursor, uint64_t count, Visitor visit);
  // As scan(), but it also visits expired fields.
  uint64_t scan_stored(const KeyRef& key, uint64_t cursor, uint64_t count, Visitor visit);
  // Visits the elements of a hash, set or sorted set whose ids have a hash in [first, last].
  void for_each_hashed(const KeyRef& key, uint64_t first, uint64_t last, Visitor visit);
  // Returns the kMet bits (collection_form.h), from which OBJECT ENCODING derives its answer. The key must exist.
  uint8_t encoding_flags(const KeyRef& key);
  // Call it before looking up several elements, so that their pages can be fetched together.
  void expect(const KeyRef& key, size_t count, IdAt id_at) {
    if (count > 1 && lmdb_store::ColdReadScope::is_open()) [[unlikely]]
      throw_if_any_cold(key, count, id_at);
  }
  void expect(const KeyRef& key, std::span<const std::string_view> ids) {
    expect(key, ids.size(), [ids](size_t index) { return ids[index]; });
  }
  // True: these ranks may be only on disk, and the read pool was asked for them. The command then returns
  // Outcome::kFetch, and must not ask for the same range again.
  bool read_ahead(const KeyRef& key, uint64_t rank, uint64_t count);

  // --- expired hash fields
  bool is_expired(const Element& element) const { return has_passed(element.expire_at_ms, field_time_ms()); }
  // The number of elements without them. The command then depends on all of them.
  uint64_t live_size(const KeyRef& key);
  // Until the next record, fields expire as of this earlier time. The slices of a long read then agree.
  void read_as_of(int64_t time_ms) { as_of_ms_ = time_ms; }
  // Whether any field may have a deadline.
  bool has_deadlines(const KeyRef& key) { return state_.view.load(key).first_deadline_ms != kNeverExpires; }
  // For active expiry, on a key of any type: removes up to `limit` expired fields, or the key if all have expired.
  // Returns how many fields that were. `before_ms` replaces the present time for the fields.
  uint64_t remove_expired_fields(const KeyRef& key, uint64_t limit, std::optional<int64_t> before_ms = {});

  // --- writes; ids and values are borrowed, so they must be arguments of the command or come from Evaluation::keep()
  // Creates a missing key, and keeps the key's TTL. A field gets the deadline of its Element, so it loses its old one.
  // Returns the number of distinct ids that the write set had not put before.
  uint64_t put(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // Replaces a key of any type, and its TTL, by at least one element.
  void assign(const KeyRef& key, ElementKind kind, std::span<const Element> elements);
  // The ids must exist and differ. Returns true if they were the last ones, so that the key is gone.
  bool remove(const KeyRef& key, ElementKind kind, std::span<const std::string_view> ids);
  // Puts and removes elements in the given order. Creates a missing key, and keeps the TTL.
  void change(const KeyRef& key, ElementKind kind, std::span<const ElementChange> changes);
  // Removes an existing element and puts another. The key and its TTL stay, even if it had only that element.
  void replace(const KeyRef& key, ElementKind kind, std::string_view id, const Element& by);
  // Increments a field or a score, or creates it. `sum` is the result as the caller computed it, and is not borrowed.
  void add(const KeyRef& key, ElementKind kind, std::string_view id, const Number& addend, std::string_view sum);
  // Changes the value of an element that has one version. Unlike a put, it yields to every concurrent write of the
  // element. Only for the Raft log. The id and the value are borrowed.
  void amend(const KeyRef& key, ElementKind kind, std::string_view id, std::string_view value);
  // Changes the deadline of an existing hash field, and keeps its value.
  void set_deadline(const KeyRef& key, std::string_view id, int64_t expire_at_ms);

  // Frees all values that were read.
  void reset() {
    as_of_ms_ = INT64_MAX;
    if (!buffers_.empty()) buffers_.clear();
  }

 private:
  void throw_if_any_cold(const KeyRef& key, size_t count, IdAt id_at);
  void charge_read(const lmdb_store::ElementView& element);
  void prepare_put(const KeyRef& key, const LoadedKey& loaded, std::span<const Element> elements);
  void report_replaced_expired(const KeyRef& key, std::span<const Element> fields);
  std::string_view resolve(const KeyRef& key, const lmdb_store::ElementView& element, ElementKind kind);
  std::string_view resolve_general(const KeyRef& key, const lmdb_store::ElementView& element, ElementKind kind);
  Element show(const KeyRef& key, const lmdb_store::ElementView& element, ElementKind kind);
  Element show_uncharged(const KeyRef& key, const lmdb_store::ElementView& element, ElementKind kind);
  int64_t field_time_ms() const { return state_.writes.before_expiry ? 0 : std::min(as_of_ms_, state_.writes.now_ms); }
  bool find_live(const KeyRef& key, std::string_view id, lmdb_store::ElementView& out);
  void depend_on_expired(const KeyRef& key, std::string_view id);
  void depend_on_all_expired(const KeyRef& key);
  bool amend_deadline(const KeyRef& key, const lmdb_store::ElementView& element, ElementEffect& amendment);
  bool set_anchor(const KeyRef& key, const LoadedKey& loaded, const lmdb_store::ElementView& element,
                  ElementEffect& increment);

  EvaluationState& state_;
  int64_t as_of_ms_ = INT64_MAX;
  std::string resolved_;             // the last value that the resolver had to compute
  std::deque<std::string> buffers_;  // copies of resolved values
};

}  // namespace capstan
