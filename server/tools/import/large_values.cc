#include "server/tools/import/large_values.h"

#include "server/json/element_reader.h"
#include "server/json/elements.h"
#include "server/json/parser.h"
#include "server/json/patch.h"
#include "server/rdb/output.h"

namespace capstan::tools {
namespace {

constexpr const char* kMalformedFilter = "invalid part of a Bloom filter";

json::Elements next_elements(json::ElementReader& document) {
  Result<json::Elements> elements = document.next();
  if (!elements) throw rdb::FormatError("the JSON text is refused (" + elements.error().message + ")");
  return std::move(*elements);
}

// A value takes at least two bytes of text, so a short text needs no parsing.
bool fits_json_command(std::string_view text) {
  json::Size size;
  return text.size() < 2 * json::kMaxValues || static_cast<bool>(json::parse(text, size));
}

}  // namespace

void send_string_in_parts(std::string_view key, std::string_view value, const SendCommand& send) {
  constexpr size_t kPartBytes = 512 << 10;  // half of the lowest client-query-buffer-limit
  for (size_t at = 0; at < value.size(); at += kPartBytes)
    send({at == 0 ? "SET" : "APPEND", key, value.substr(at, kPartBytes)});
}

void send_document_in_parts(std::string_view key, std::string_view text, const SendCommand& send) {
  constexpr const char* kTooLarge = "the JSON document is too large for one request, and cannot be divided by members";
  json::ElementReader document(text);
  rdb::require(next_elements(document)[0].second == json::kObjectRoot, kTooLarge);
  send({"DEL", key});
  send({"JSON.SET", key, "$", json::kObjectRoot});
  for (size_t members = 1; !document.done(); ++members) {
    const auto [name, value] = std::move(next_elements(document)[0]);
    if (name == kJsonNextId) continue;
    const std::string path = '$' + json::member_step(name);
    rdb::require(members <= json::kMaxTopMembers && path.size() <= json::kMaxPathBytes && fits_json_command(value),
                 kTooLarge);
    send({"JSON.SET", key, path, value});
  }
}

FilterSender::FilterSender(std::string_view key, SendCommand send) : key_(key), send_(std::move(send)) {
  rdb::Output(payload_).module_header(rdb::kFilterModule);
}

void FilterSender::add(std::string_view id, std::string_view value) {
  const std::optional<uint64_t> address = bloom::block_address(id);
  if (!chunk_ && address.value_or(0) > 0 && payload_.size() > kMaxWholeValueBytes) begin_chunks(*address);
  if (chunk_) {
    rdb::require(address && *address >= next_address_ && *address < last_iterator_, kMalformedFilter);
    if (chunk_->blocks.size() == bloom::kMaxChunkBlocks) send_chunk(*address);
    bloom::Block& block = chunk_->blocks.emplace_back(*address, bloom::Block()).second;
    bloom::block_in(value).copy(block.data(), block.size());
    next_address_ = *address + 1;
  } else if (id == bloom::kLoadStartId) {
    load_start_ = value;
  } else if (id == bloom::kLoadProgressId) {
    load_progress_ = value;
  } else {
    add_to_payload(id, value);
  }
}

void FilterSender::finish() { chunk_ ? send_chunk(last_iterator_) : send_payload(); }

void FilterSender::add_to_payload(std::string_view id, std::string_view value) {
  rdb::Output out(payload_);
  out.module_text(id);
  out.module_text(value);
}

void FilterSender::send_payload() {
  if (load_start_) add_to_payload(bloom::kLoadStartId, *load_start_);
  if (load_progress_) add_to_payload(bloom::kLoadProgressId, *load_progress_);
  rdb::Output(payload_).module_end();
  rdb::append_trailer(payload_);
  send_({"RESTORE", key_, "0", std::exchange(payload_, {}), "REPLACE"});
}

// The RESTORE leaves a filter that is loaded up to the address. A filter that was partly loaded ends as it was.
void FilterSender::begin_chunks(uint64_t address) {
  const std::optional<bloom::LoadProgress> last =
      load_progress_ ? from_bytes<bloom::LoadProgress>(*load_progress_) : bloom::LoadProgress{0, bloom::kLastIterator};
  rdb::require(last && last->iterator <= bloom::kLastIterator && (load_start_ || !load_progress_), kMalformedFilter);
  last_iterator_ = last->iterator;
  load_start_ = "";
  load_progress_ = to_bytes(bloom::LoadProgress{last->source, address});
  send_payload();
  chunk_ = {.source = last->source, .from = address};
}

void FilterSender::send_chunk(uint64_t end) {
  chunk_->to = end;
  send_({"BF.LOADCHUNK", key_, std::to_string(end), bloom::encode_chunk(*chunk_)});
  chunk_->from = end;
  chunk_->blocks.clear();
}

}  // namespace capstan::tools
