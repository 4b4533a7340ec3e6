// The commands that load a string, a JSON document or a Bloom filter. A large value takes several, so that each fits
// the target's limits. The survey generates the same commands as the loader, and checks them.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "formats/bloom/chunk_format.h"
#include "tools/connection/resp_socket.h"

namespace capstan::tools {

// A value of up to this size is always loaded with one command.
inline constexpr size_t kMaxWholeValueBytes = 4 << 20;

using SendCommand = std::function<void(const std::vector<std::string_view>&)>;

// Throws std::runtime_error unless `fits`. That is no rdb::FormatError, because the data are intact.
void require_fit(bool fits, std::string_view key, std::string_view problem);

// Both replace the key.
void send_string_in_parts(std::string_view key, std::string_view value, const SendCommand& send);
// Divides the root, and each value of over `part_bytes` in it: an object by members, and an array by items. Throws as
// require_fit() if a JSON command would refuse a part.
void send_document_in_parts(std::string_view key, std::string_view text, uint64_t part_bytes, const SendCommand& send);

// Sends a RESTORE with the filter's first elements, and then BF.LOADCHUNK for the others. Throws rdb::FormatError if a
// large filter's blocks are out of order.
class FilterSender {
 public:
  // The key must outlive the object.
  FilterSender(std::string_view key, SendCommand send);

  void add(std::string_view id, std::string_view value);
  void finish();
  bool is_in_parts() const { return chunk_.has_value(); }

 private:
  void add_to_payload(std::string_view id, std::string_view value);
  void send_payload();
  void begin_chunks(uint64_t address);
  void send_chunk(uint64_t end);

  std::string_view key_;
  SendCommand send_;
  std::string payload_;
  // The elements that an earlier BF.LOADCHUNK has left in the filter.
  std::optional<std::string> load_start_;
  std::optional<std::string> load_progress_;
  std::optional<bloom::Chunk> chunk_;
  uint64_t last_iterator_ = bloom::kLastIterator;
  uint64_t next_address_ = 0;  // the lowest that the next block may have
};

}  // namespace capstan::tools
