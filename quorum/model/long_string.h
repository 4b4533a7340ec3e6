// A long string whose reads and amendments cost only the bytes that they touch.
//
// Splices and bit patches act on each byte separately. So the key's state splits into three parts:
// - the outline: the KeyState with every value and patch of the string left empty. Digest, TTL and bindings follow
//   from it alone;
// - the base: the bytes of the one version that is not a bitmap, if there is one;
// - for each block of the string, the slices of all bit patches that fall into it.
// Subclasses store the base and the blocks. Siblings and increments do not split like this.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "quorum/model/key_state.h"

namespace capstan {

class LongString {
 public:
  static constexpr uint64_t kBlockBytes = 4096;

  // Whether the key is a string longer than a block, without siblings or increments.
  static bool can_hold(const KeyState& state);

  virtual ~LongString() = default;

  const KeyState& outline() const { return outline_; }
  uint64_t base_size() const { return base_size_; }
  // With the padding that bit patches add.
  uint64_t size() const { return size_; }

  // At most `count` bytes of the value that a client reads.
  std::string read(uint64_t offset, uint64_t count);
  // The patch that makes this bit read as `on`.
  std::string patch_for(uint64_t bit, bool on);
  // Puts all parts together.
  KeyState state();

  // Preconditions: can_hold(state), and this is empty.
  void assign(const KeyState& state);
  // As KeyState::apply(). Returns false, and changes nothing, if the effect needs the whole state: it adds or removes a
  // version of the string, increments it, or folds retired writers.
  bool join(const KeyEffect& effect, const RecordHead& head, Replay replay);

  // `out` is zeroed, and stays so beyond the end of the base.
  virtual void read_base(uint64_t offset, std::span<char> out) = 0;
  // Empty if the block has no patches. Valid until the next write.
  virtual std::string_view read_patches(uint32_t block) = 0;

 protected:
  // Pads the base with zero bytes up to the offset. base_size() grows afterwards.
  virtual void write_base(uint64_t offset, std::string_view bytes) = 0;
  virtual void write_patches(uint32_t block, std::string_view patches) = 0;
  // Stores the bytes of a splice or bit patch. The outline already shows that this record has changed the anchor.
  void write_amendment(const ElementEffect& amend, const Dot& record);

  KeyState outline_;
  uint64_t base_size_ = 0;
  uint64_t size_ = 0;

 private:
  void splice_base(uint64_t offset, std::string_view bytes);
  void add_patch(const Dot& version, LogId log, std::string_view patch);
  std::string sum_of_patches(uint64_t begin, uint64_t end);
};

}  // namespace capstan
