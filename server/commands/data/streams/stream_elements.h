// A stream's elements as an ordered map, for Stream and ConsumerGroup. Changes are collected until a commit, and reads
// do not see them before. That spares most commands the cost of an overlay over the stored elements.
#pragma once

#include <absl/container/inlined_vector.h>

#include "formats/streams/stream_layout.h"
#include "server/commands/data/common/sliced_run.h"

namespace capstan {

class StreamElements {
 public:
  // Returns false to stop. It must not read other elements.
  using Visitor = absl::FunctionRef<bool(const Element&)>;
  // Visits the ids of the elements that repeat or index an element.
  using Twins = void (*)(const Element&, absl::FunctionRef<void(const StreamKey&)>);

  StreamElements(Evaluation& evaluation, const KeyRef& key) : evaluation_(evaluation), key_(key) {}

  Evaluation& evaluation() { return evaluation_; }
  const KeyRef& key() const { return key_; }
  uint64_t size() { return evaluation_.collections().find(key_, ElementKind::kEntry).size; }

  // The views of these two are valid until the next read.
  Element at(uint64_t rank) { return evaluation_.collections().at(key_, rank); }
  std::optional<std::string_view> find(std::string_view id) { return evaluation_.collections().element(key_, id); }
  // The number of elements before the key.
  uint64_t rank(const StreamKey& key) { return rank(key.view()); }
  uint64_t rank(std::string_view id) {
    return evaluation_.collections().rank(key_, lmdb_store::place_by_id(ElementKind::kEntry, id));
  }
  // Of the elements from `first` up to, but not including, `end`.
  RankRange ranks(const StreamKey& first, const StreamKey& end);
  RankRange ranks(const StreamKey& prefix) { return ranks(prefix, prefix.end()); }
  uint64_t count(const StreamKey& prefix) { return ranks(prefix).count; }
  void walk(uint64_t rank, bool backwards, Visitor visit) {
    evaluation_.collections().walk(key_, rank, backwards, visit);
  }
  void for_each(RankRange ranks, absl::FunctionRef<void(const Element&)> visit);
  // Visits the elements from `first` up to, but not including, `end`.
  void scan(const StreamKey& first, const StreamKey& end, Visitor visit) {
    evaluation_.collections().walk_from(
        key_, first.view(), [&](const Element& element) { return element.id < end.view() && visit(element); });
  }
  // Visits each number that follows the prefix in some id, at the cost of one look-up. `visit` may read elements.
  void for_each_number(const StreamKey& prefix, absl::FunctionRef<void(uint64_t)> visit);

  // These copy their arguments.
  void put(std::string_view id, std::string_view value) {
    changes_.push_back({evaluation_.keep(id), evaluation_.keep(value)});
  }
  void remove(std::string_view id) { changes_.push_back({evaluation_.keep(id), std::nullopt}); }
  // It only notes the range. The ranges of one commit must not overlap each other or its other changes.
  void remove_ranks(RankRange ranks, Twins twins = nullptr);
  // Makes the commit replace the key by what remains, so that it need not name every element that goes. Preconditions:
  // the commit has a put, and removes no twins.
  void rewrite() { rewrites_ = true; }

  void commit();
  // As commit(), but large ranges become a bulk write. The command returns any outcome but kDone as its own, without a
  // reply, and collects its changes again in the next run.
  Outcome commit_in_slices(Call& call);
  // Instead of a commit: moves the changes into a bulk write of BulkAction::kChange, or of kRemove if none is a put.
  void stage(BulkWriter& writer);

 private:
  struct Range {
    RankRange ranks;
    Twins twins = nullptr;
  };
  using Ranges = absl::InlinedVector<Range, 2>;

  Ranges kept_ranges();
  void for_each_in(const Ranges& ranges, Slice slice, absl::FunctionRef<void(const Element&)> visit);
  void expand_ranges();
  void replace_key(absl::FunctionRef<void()> replace);
  void rewrite_at_once();
  void apply_changes();
  bool is_changed(std::string_view id) const;

  Evaluation& evaluation_;
  const KeyRef key_;
  absl::InlinedVector<ElementChange, 32> changes_;
  Ranges removed_;
  bool rewrites_ = false;
};

}  // namespace capstan
