#include "tools/backup/load_batches.h"

#include <algorithm>

#include "base/hash.h"
#include "formats/feed/sibling_batches.h"

namespace capstan::backup {
namespace {

// A change with more bytes or elements is divided.
constexpr size_t kPieceBytes = 1 << 20;
constexpr size_t kPieceElements = 16 << 10;

bool is_string_value(const ElementImage& element) {
  return element.kind == ElementKind::kString && !element.siblings.empty();
}

// Only the first sibling of a string can be written in pieces. The timestamps keep the siblings' order.
void move_longest_siblings_first(std::string& changes) {
  const auto length = [](const ElementImage::Value& value) { return value.always_loses ? 0 : value.bytes.size(); };
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.type != Change::Type::kReplace || change.body.size() <= kPieceBytes) continue;
    Decoder body(change.body);
    for (ElementImage element; element.decode(body);) {
      if (!is_string_value(element) || element.siblings[0].always_loses) continue;
      ElementImage::Value* const longest = std::ranges::max_element(element.siblings, {}, length);
      if (longest == element.siblings.begin()) continue;
      std::swap(*longest, element.siblings[0]);
      std::string reordered;  // it has the same size
      element.encode(reordered);
      const auto end = static_cast<size_t>(change.body.end() - body.remaining() - changes.data());
      reordered.copy(&changes[end - reordered.size()], reordered.size());
    }
  }
}

class BatchSplitter {
 public:
  // Begins a new batch.
  void add_all(std::string_view changes) {
    begin_batch();
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      if (change.is_note()) continue;  // a target skips it
      if (change.type == Change::Type::kSplice) {
        Decoder body(change.body);
        const uint64_t offset = body.varint();
        add_splices(change, offset, body.rest());
      } else if (change.body.size() > kPieceElements) {
        add_elements(change);
      } else {
        add_piece(change);
      }
    }
  }

  std::vector<std::string> take() { return std::move(batches_); }

 private:
  void begin_batch() {
    batches_.emplace_back();
    cost_ = {};
  }

  void add_piece(const Change& change) {
    cost_.add(change);
    if (cost_.bytes() > kMaxBatchCost && !batches_.back().empty()) {
      begin_batch();
      cost_.add(change);
    }
    change.encode(batches_.back());
  }

  void add_splices(const Change& key, uint64_t offset, std::string_view bytes) {
    size_t done = 0;
    do {
      std::string body;
      Encoder(body).varint(offset + done);
      body += bytes.substr(done, kPieceBytes);
      add_piece({Change::Type::kSplice, key.database, key.key, key.expire_at_ms, body});
      done += kPieceBytes;
    } while (done < bytes.size());
  }

  // Adds `body` as the next part of the change, and empties it.
  void add_part(Change& change, std::string& body) {
    change.body = body;
    add_piece(change);
    body.clear();
    if (change.type == Change::Type::kReplace) change.type = Change::Type::kUpdate;
  }

  // A long string comes first, because a splice needs a key without a type conflict. Returns whether there was one.
  bool add_long_string(Change& change) {
    Decoder in(change.body);
    for (ElementImage element; change.type == Change::Type::kReplace && element.decode(in);) {
      if (!is_string_value(element) || element.siblings[0].bytes.size() <= kPieceBytes) continue;
      ElementImage::Value start = element.siblings[0];
      const std::string_view rest = start.bytes.substr(kPieceBytes);
      start.bytes.remove_suffix(rest.size());
      std::string body;
      ElementImage{ElementKind::kString, {}, {start}}.encode(body);
      add_part(change, body);
      add_splices(change, kPieceBytes, rest);
      return true;
    }
    return false;
  }

  void add_elements(Change change) {
    Decoder in(change.body);
    const bool has_added_string = add_long_string(change);
    std::string body;
    size_t count = 0;
    for (ElementImage element; element.decode(in);) {
      if (has_added_string && element.kind == ElementKind::kString) continue;
      if (element.siblings.size() > 1) element.siblings.resize(1);  // sibling_batches() has the others
      const size_t bytes = element.id.size() + (element.siblings.empty() ? 0 : element.siblings[0].bytes.size());
      if (count > 0 && (count == kPieceElements || body.size() + bytes > kPieceBytes)) {
        add_part(change, body);
        count = 0;
      }
      element.encode(body);
      ++count;
    }
    if (count > 0) add_part(change, body);
  }

  std::vector<std::string> batches_;
  BatchCost cost_;  // of the last one
};

}  // namespace

void BatchCost::add(const Change& change) {
  size_.bytes += change.key.size() + change.body.size();
  ++size_.keys;
  const uint64_t key = hash64(change.key) + change.database;
  Decoder body(change.body);
  if (change.type == Change::Type::kSplice) {
    const uint64_t offset = body.varint();
    if (const auto assigned = lengths_.find(key); assigned != lengths_.end()) {
      size_.bytes += offset - std::min(offset, assigned->second);
      assigned->second = std::max(assigned->second, offset + body.remaining());
    }
  }
  uint64_t elements = 0;
  for (ElementImage element; change.has_elements() && element.decode(body); ++elements) {
    if (is_string_value(element)) lengths_[key] = element.siblings[0].bytes.size();
  }
  size_.add_elements_of_key(elements);
}

void BatchCost::add(std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) add(change);
}

std::vector<std::string> load_batches(std::string changes, uint64_t max_whole_cost) {
  BatchCost cost;
  cost.add(changes);
  if (cost.bytes() <= max_whole_cost) {
    std::vector<std::string> batches = sibling_batches(changes);
    batches.insert(batches.begin(), std::move(changes));
    return batches;
  }
  move_longest_siblings_first(changes);
  BatchSplitter splitter;
  splitter.add_all(changes);
  for (const std::string& siblings : sibling_batches(changes)) splitter.add_all(siblings);
  return splitter.take();
}

}  // namespace capstan::backup
