// One Bloom filter during one command. It knows nothing of arguments or replies. Changes take effect with commit().
//
// Siblings of a block read as their OR, and every addition puts its layer's description beside its blocks. So
// concurrent additions merge, and an addition that survives a concurrent DEL can still be found.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include "formats/bloom/filter_layout.h"
#include "server/eval/evaluation.h"

namespace capstan::bloom {

// A filter stops growing at the first limit. Merges can take it further, and beyond the second it counts as malformed.
inline constexpr size_t kMaxGrownLayers = 1024;
inline constexpr size_t kMaxStoredLayers = 16 * kMaxGrownLayers;

class Filter {
 public:
  enum class Condition { kUsable, kPartlyLoaded, kMalformed };
  enum class Addition { kAdded, kPresent, kFull, kTooManyLayers };

  struct CountedLayer {
    Layer layer;
    uint64_t tallied_items = 0;
    uint64_t folded_items = 0;
    std::optional<uint64_t> own_items = {};  // nullopt: this log has no tally
    uint64_t owners_hash = 0;
    uint32_t owners = 0;
    bool changed = false;

    uint64_t items() const { return tallied_items + folded_items; }
  };

  // A missing key reads as a filter without layers.
  Filter(Evaluation& evaluation, const KeyRef& key);
  Filter(const Filter&) = delete;

  Lookup lookup() const { return lookup_; }
  bool exists() const { return lookup_ == Lookup::kFound; }
  Condition condition() const;
  // Whether BF.LOADCHUNK has come exactly this far, and all that it has loaded is still there.
  bool has_loaded(const LoadProgress& progress) const { return has_load_start_ && load_progress_ == progress; }

  // The methods below require a usable filter or a missing key.
  std::span<const CountedLayer> layers() const { return layers_; }
  uint64_t items() const;
  // The layer from which the filter grows, or nullptr if it does not scale.
  const CountedLayer* growing_layer() const;
  bool contains(std::string_view item);

  // Does nothing if the filter has a layer.
  void create(const Parameters& parameters);
  // Precondition: the filter has a layer.
  Addition add(std::string_view item);
  // Returns whether anything has changed. The filter must not be used afterwards.
  bool commit();

 private:
  struct ChangedBlock {
    uint64_t address = 0;
    Block bits{};
  };
  using Changes = absl::InlinedVector<ElementChange, 2>;

  bool load_metadata(const Element& element);
  Block* changed_block(uint64_t address);
  const char* find_block(uint64_t address);
  bool layer_contains(const Layer& layer, Hash128 item);
  bool set_bits(const Layer& layer, Hash128 item);
  void count_items(CountedLayer& layer, uint64_t count);
  void put_tally(const Layer& layer, const Tally& tally, Changes& changes);
  void fold_tallies(const CountedLayer& counted, Changes& changes);

  Evaluation& evaluation_;
  KeyRef key_;
  Lookup lookup_;
  uint64_t owner_;
  bool malformed_ = false;
  bool has_load_start_ = false;
  std::optional<LoadProgress> load_progress_;
  absl::InlinedVector<CountedLayer, 16> layers_;
  absl::InlinedVector<ChangedBlock, 2> changed_blocks_;
  // Indexes into changed_blocks_ by address. The last block is left out, so that BF.ADD does not allocate.
  absl::flat_hash_map<uint64_t, size_t> changed_indexes_;
};

}  // namespace capstan::bloom
