// An immutable buffer with several owners, which may be on different threads. The logs, the log history and the links
// to all other nodes hold a large record in one such buffer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace capstan {

// From this size on, a record or message is shared instead of copied, and its scratch memory is freed after use.
inline constexpr size_t kLargeBytes = size_t{256} << 10;

class SharedBytes {
 public:
  SharedBytes() = default;
  explicit SharedBytes(std::string bytes);
  // Takes over `storage` without a copy. Its view() must return the bytes.
  template <typename Storage>
  static SharedBytes adopt(Storage storage) {
    auto block = std::make_shared<Block<Storage>>(std::move(storage));
    const std::string_view bytes = block->storage.view();
    return {std::move(block), bytes};
  }

  std::string_view view() const { return view_; }
  size_t size() const { return view_.size(); }
  bool empty() const { return view_.empty(); }
  // The result keeps the whole buffer alive. Precondition: `part` lies within view().
  SharedBytes slice(std::string_view part) const;

  // The size of all buffers of the process that still have an owner. Each counts once. Any thread.
  static uint64_t total_bytes();

 private:
  // Counts towards total_bytes() while it exists.
  class Charge {
   public:
    explicit Charge(size_t bytes);
    Charge(const Charge&) = delete;
    ~Charge();

   private:
    const size_t bytes_;
  };

  template <typename Storage>
  struct Block {
    explicit Block(Storage adopted) : storage(std::move(adopted)), charge(storage.view().size()) {}

    const Storage storage;
    const Charge charge;
  };

  SharedBytes(std::shared_ptr<const void> block, std::string_view view) : block_(std::move(block)), view_(view) {}

  std::shared_ptr<const void> block_;
  std::string_view view_;
};

}  // namespace capstan
