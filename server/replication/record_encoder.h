// Encodes the records that a replica adds to its own log. Small ones reuse one buffer. A large one gets a buffer of its
// own, which the log and the links then share.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "base/shared_bytes.h"
#include "quorum/model/record.h"

namespace capstan {

class RecordEncoder {
 public:
  struct Encoded {
    const SharedBytes* shared() const { return large.empty() ? nullptr : &large; }

    std::string_view bytes;  // valid until the next call, or if the record is large, as long as `large`
    SharedBytes large = {};
  };

  // The arguments are those of encode_record().
  Encoded encode(const Record& record, const Clock& context, std::string_view trailer = {}) {
    buffer_.clear();
    Encoder out(buffer_);
    encode_record(record, context, out, trailer);
    return from_buffer(buffer_);
  }
  // A large record takes the buffer's memory.
  static Encoded from_buffer(std::string& buffer) {
    if (buffer.size() < kLargeBytes) [[likely]]
      return {buffer};
    SharedBytes large(std::exchange(buffer, {}));
    const std::string_view bytes = large.view();
    return {bytes, std::move(large)};
  }

 private:
  std::string buffer_;
};

}  // namespace capstan
