#include "resp/output_buffer.h"

#include <algorithm>
#include <cstdlib>

#include "base/check.h"
#include "resp/growth_watcher.h"

namespace capstan::resp {

namespace {
constexpr size_t kFirstBytes = 512;
constexpr size_t kLargeConsumedBytes = 1 << 20;
}  // namespace

OutputBuffer::~OutputBuffer() { std::free(data_); }

void OutputBuffer::insert(size_t position, std::string_view bytes) {
  CHECK(position <= size());
  prepare(bytes.size());
  char* const at = data_ + begin_ + position;
  std::memmove(at + bytes.size(), at, size() - position);
  std::memcpy(at, bytes.data(), bytes.size());
  end_ += bytes.size();
}

void OutputBuffer::consume(size_t bytes) {
  CHECK(bytes <= size());
  begin_ += bytes;
  if (begin_ != end_) {
    // The start of the next request must not keep the buffer of a large one alive.
    if (begin_ >= kLargeConsumedBytes && size() <= begin_ / 8) [[unlikely]]
      shrink();
    return;
  }
  begin_ = end_ = 0;
  if (capacity_ <= kKeptBytes) return;
  std::free(data_);
  data_ = nullptr;
  capacity_ = 0;
}

void OutputBuffer::shrink() {
  OutputBuffer smaller;
  smaller.append(view());
  swap(smaller);
}

// Slides the content to the front, and sees to it that as much room is behind it as was moved, so that each byte is
// moved a bounded number of times. Growing may copy the content, so reserve the room for a large message at once.
void OutputBuffer::make_room(size_t bytes) {
  const size_t held = size();
  // Without spare room behind a very long value, the next few bytes would make it move.
  const size_t spare = bytes >= (1 << 20) ? bytes / 8 : 0;
  const size_t wanted = std::max({held + bytes + spare, 2 * held, kFirstBytes});
  if (wanted > std::max(capacity_, GrowthWatcher::kWatchedBytes) && growth_watcher != nullptr)
    growth_watcher->before_growth(*this, bytes);
  if (begin_ > 0 && held > 0) std::memmove(data_, data_ + begin_, held);
  if (wanted > capacity_) {
    char* const larger = static_cast<char*>(std::realloc(data_, wanted));
    CHECK(larger != nullptr, "out of memory");
    data_ = larger;
    capacity_ = wanted;
  }
  begin_ = 0;
  end_ = held;
}

}  // namespace capstan::resp
