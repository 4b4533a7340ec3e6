// The join (model, "Join", rules 2–4) on a key that is a collection of one kind of elements, wherever they lie: in its
// key row or in pages. What is common, a put or removal of what the context covers and log R's addition, goes without
// decoding versions; everything else through quorum's join.
//
// The shard's worker's. The form's TTL may view its CollectionJoin: write the form first.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/collections/collection_form.h"
#include "quorum/model/join.h"
#include "quorum/model/key_state.h"
#include "quorum/model/record.h"

namespace capstan::lmdb_store {

// The elements of a key, by their ids. In what is passed and returned place.id is the whole id, and place.word means
// nothing but where it is said. Views hold until the next call.
class ElementsReader {
 public:
  // False: enough.
  using Visitor = absl::FunctionRef<bool(const ElementView&)>;

  virtual ~ElementsReader() = default;
  virtual bool find(std::string_view id, ElementView& out) = 0;
  // All of them, in any order.
  virtual void visit(absl::FunctionRef<void(const ElementView&)> f) = 0;
  // From the element of that rank on, counted from 0; backwards: from there to the first. Lists are in the order of
  // their positions, sorted sets in that of scores and members, others in one that lasts until the next change. Of a
  // sorted set's elements only id and score are given.
  virtual void walk(uint64_t rank, bool backwards, Visitor f) = 0;
  // Of lists and streams: walks forwards from the first element at or behind the place.
  virtual void walk_from(const Place& place, Visitor f) { walk(rank(place), false, f); }
  // How many elements stand before that place: of sorted sets place_by_score(), else place_by_id(); of hashes and sets
  // one where an element is.
  virtual uint64_t rank(const Place& place) = 0;
  // Of hashes, sets and sorted sets: in the order of place_by_id(), from that word on; place is that place.
  virtual void scan(uint64_t word, Visitor f) = 0;
  // Of sorted sets: appends the members with a contested score (quorum/model/resolve.h). It may append other ids too.
  virtual void contested_members(std::vector<std::string>& out);

  // --- of hashes; the defaults visit every field
  using IdVisitor = absl::FunctionRef<bool(std::string_view)>;
  virtual FieldDeadlines deadlines();
  virtual uint64_t count_expired(int64_t now_ms);
  // Visits the fields that have expired, in any order, until `f` returns false.
  virtual void visit_expired(int64_t now_ms, IdVisitor f);
};

class Elements : public ElementsReader {
 public:
  // Inserts, or replaces what the last find() gave, which is `old` then. The element may not view what is stored here.
  virtual void put(const ElementView& element, const ElementView* old) = 0;
  // What the last find() gave.
  virtual void erase(const ElementView& old) = 0;
};

// Whether a key of such elements is a collection that this knows.
constexpr bool is_collection(ElementKind kind) { return has_id(kind); }
// What a record may make of a key that is not there; nullopt: no collection.
std::optional<ElementKind> collection_put_by(const KeyEffect& effect);
// It puts no elements but of that kind, and perhaps a TTL.
bool puts_only(const KeyEffect& effect, ElementKind kind);

class CollectionJoin {
 public:
  // applied: what the replica has applied.
  CollectionJoin(CollectionForm& form, Elements& elements, LogDictionary& logs, uint64_t key_hash, const Clock& applied)
      : form_(form), elements_(elements), logs_(logs), key_hash_(key_hash), applied_(applied) {
    if (form.touched.empty()) begin_life();
  }

  // False: nothing changed. Preconditions: it does not remove(key) what the form covers (covered_by(): begin a new form
  // then); it puts no elements of another kind than the form's; the dictionary knows the record's log, or has room for
  // it.
  bool apply(const KeyEffect& effect, const RecordHead& head, Replay replay);
  // An effect of a record that has joined another one on the element, or the TTL, before: `original` is what that was
  // without the record; nullptr: nothing.
  void replace(const ElementEffect& effect, const ElementView* original, const RecordHead& head);
  // remove(key), or a clear of its database, element by element.
  bool remove_all(const Clock& context);
  // An element, or the TTL, as another form of the key has it, in the place of what is here.
  void install(const ElementState& element);

 private:
  // What a join makes of an element: whether it is another, and whether there is one.
  struct Joined {
    bool changed = false;
    bool exists = false;
    ElementView element;
  };

  Joined join(const ElementView* old, const ElementEffect& effect, const RecordHead& head, Replay replay);
  Joined join_versions(const ElementView* old, const ElementEffect& effect, const RecordHead& head, Replay replay);
  bool amend_in_place(const ElementView& old, const ElementEffect& effect, const RecordHead& head, Replay replay,
                      Joined& joined);
  bool join_element(const ElementEffect& effect, const RecordHead& head, Replay replay);
  bool join_ttl(const ElementEffect& effect, const RecordHead& head, Replay replay);
  bool covers(const ElementView& element, const Clock& context) const;
  void begin_life();
  void touch(const Dot& dot);
  void store_element(const ElementView& element, const ElementView* old);
  void store_ttl(const ElementView& ttl);
  void account(ElementKind kind, std::string_view id, const ElementView* old, const Joined& joined);
  void account_deadline(int64_t before_ms, int64_t after_ms);
  void meet(const ElementView& element);

  CollectionForm& form_;
  Elements& elements_;
  LogDictionary& logs_;
  const uint64_t key_hash_;
  const Clock& applied_;
  std::string value_;      // that a join had to put together
  std::string ttl_value_;  // form_.ttl's, once it was joined
};

// An element's versions, and the other way: as few bytes as they take. `bytes` keeps what a general one says.
Versions versions_of(const ElementView& element, const LogDictionary& logs);
ElementView view_of(std::string_view id, const Versions& versions, LogDictionary& logs, std::string& bytes);
// The value that is read of it; put into scratch if it has to be put together.
std::string_view value_in(const ElementView& element, ElementKind kind, std::string& scratch);
// A sorted set's element's score.
double score_in(const ElementView& element);
bool has_contested_score(const ElementView& element);
// What a collection meets (Met) when the element becomes one of `count`.
uint8_t met_by(ElementKind kind, const ElementView& element, uint64_t count);
// The key, decoded.
KeyState collection_state(const CollectionForm& form, ElementsReader& elements, const LogDictionary& logs);
uint64_t element_digest(uint64_t key_hash, ElementKind kind, std::string_view id, const ElementView& element,
                        const LogDictionary& logs);

}  // namespace capstan::lmdb_store
