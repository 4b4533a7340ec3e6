#include "tools/import/large_values.h"

#include "formats/json/element_reader.h"
#include "formats/json/elements.h"
#include "formats/json/parser.h"
#include "formats/json/patch.h"
#include "formats/json/text.h"
#include "formats/rdb/output.h"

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
  if (text.size() > json::kMaxBytes) return false;
  return text.size() < 2 * json::kMaxValues || static_cast<bool>(json::parse(text, size));
}

// A value that is too large for one command is sent empty, and then filled.
class DocumentSender {
 public:
  DocumentSender(std::string_view key, uint64_t part_bytes, const SendCommand& send)
      : key_(key), part_bytes_(part_bytes), send_(send) {}

  // The text is canonical.
  void set(const std::string& path, std::string_view text) try {
    const std::string_view first = first_part(text);
    send_(command("JSON.SET", path, first));
    if (first.size() == text.size()) return;
    json::Budget budget = json::Budget::unlimited();
    json::TextDocument value(text, budget);
    fill(value.tree(), value.value(), path);
  } catch (const json::Rejection& rejection) {
    require_fit(false, key_, "the JSON document cannot be divided (" + rejection.message + ")");
  }

 private:
  // Returns the whole text, or an empty container.
  std::string_view first_part(std::string_view text) const {
    const bool is_container = text.starts_with('{') || text.starts_with('[');
    if ((!is_container || text.size() <= part_bytes_) && fits_json_command(text)) return text;
    require_fit(is_container, key_, "a string in the JSON document exceeds the limit of 32 MiB for one command");
    return text.starts_with('{') ? "{}" : "[]";
  }

  std::vector<std::string_view> command(std::string_view name, std::string_view path, std::string_view text) const {
    require_fit(path.size() <= json::kMaxPathBytes, key_, "the path to a part of the JSON document is too long");
    return {name, key_, path, text};
  }

  void fill(json::Document& tree, json::Node& container, const std::string& path) {
    if (tree.type(container) == json::Type::kArray) return fill_array(tree, container, path);
    tree.for_each_child(container, [&](json::Node& member) {
      const std::string member_path = path + json::member_step(member.key);
      const std::string_view first = first_part(member.value.text);
      send_(command("JSON.SET", member_path, first));
      if (first.size() != member.value.text.size()) fill(tree, member, member_path);
    });
  }

  void fill_array(json::Document& tree, json::Node& array, const std::string& path) {
    constexpr size_t kBatchBytes = 256 << 10;
    constexpr size_t kBatchWords = 1000;
    std::vector<std::string_view> batch;
    size_t bytes = 0;
    const auto flush = [&] {
      if (!batch.empty()) send_(std::exchange(batch, {}));
      bytes = 0;
    };
    tree.for_each_child(array, [&](json::Node& item) {
      const std::string_view first = first_part(item.value.text);
      if (bytes + first.size() > kBatchBytes || batch.size() == kBatchWords) flush();
      if (batch.empty()) {
        batch = command("JSON.ARRAPPEND", path, first);
      } else {
        batch.push_back(first);
      }
      bytes += first.size();
      if (first.size() == item.value.text.size()) return;
      flush();
      fill(tree, item, path + '[' + std::to_string(item.index) + ']');
    });
    flush();
  }

  const std::string_view key_;
  const uint64_t part_bytes_;
  const SendCommand& send_;
};

}  // namespace

void require_fit(bool fits, std::string_view key, std::string_view problem) {
  constexpr size_t kShownKeyBytes = 100;
  if (fits) return;
  throw std::runtime_error("a value is too large to import: " + std::string(problem) + ", in the key " +
                           std::string(key.substr(0, kShownKeyBytes)));
}

void send_string_in_parts(std::string_view key, std::string_view value, const SendCommand& send) {
  constexpr size_t kPartBytes = 512 << 10;  // half of the lowest client-query-buffer-limit
  for (size_t at = 0; at < value.size(); at += kPartBytes)
    send({at == 0 ? "SET" : "APPEND", key, value.substr(at, kPartBytes)});
}

void send_document_in_parts(std::string_view key, std::string_view text, uint64_t part_bytes, const SendCommand& send) {
  json::ElementReader document(text);
  DocumentSender sender(key, part_bytes, send);
  send({"DEL", key});
  sender.set("$", next_elements(document)[0].second);
  for (size_t members = 1; !document.done(); ++members) {
    const auto [name, value] = std::move(next_elements(document)[0]);
    if (name == kJsonNextId) continue;
    require_fit(members <= json::kMaxTopMembers, key, "the JSON document has too many top-level members");
    sender.set('$' + json::member_step(name), value);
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
