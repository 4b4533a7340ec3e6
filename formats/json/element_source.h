// Read access to the elements of one stored document (quorum/model/json_elements.h).
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/hlc.h"

namespace capstan::json {

// An element, after the choice among its siblings.
struct Stored {
  std::string_view id;
  std::string_view bytes;
  Hlc written;
  uint64_t version = 0;  // differs for all other bytes that this process reads; 0 if unknown
  bool has_siblings = false;
};

// Identifies the content of a whole document, for caches.
struct DocumentVersion {
  uint64_t key = 0;      // the same for all versions of the document
  uint64_t content = 0;  // differs for all other documents and versions that this process reads
};

class ElementSource {
 public:
  virtual ~ElementSource() = default;

  // Returns nullopt if it is unknown, or if the reads so far may have another result next time.
  virtual std::optional<DocumentVersion> version() const { return std::nullopt; }

  // A reader is about to allocate so many bytes at once. It throws if the request has no room for them.
  virtual void expect_allocation(size_t /*bytes*/) {}

  // The bytes stay valid as long as the source.
  virtual std::optional<Stored> find(std::string_view id) = 0;
  // It does not choose among siblings.
  virtual bool contains(std::string_view id) = 0;
  // Visits the elements that are no edits, in any order. An element with siblings comes without its bytes.
  virtual void for_each_top_level(absl::FunctionRef<void(const Stored&)> visit) = 0;

  // --- the edits, which are sorted by their ids
  virtual bool may_have_edits() = 0;
  // Counts the edits before the id.
  virtual uint64_t rank(std::string_view id) = 0;
  // Visits the edits from that rank on, while they have the prefix and `visit` returns true.
  virtual void walk(uint64_t rank, std::string_view prefix, absl::FunctionRef<bool(const Stored&)> visit) = 0;
};

// A document whose elements are all in memory.
class MemorySource final : public ElementSource {
 public:
  // Copies an element with a new id.
  void add(Stored element);

  std::optional<Stored> find(std::string_view id) override;
  bool contains(std::string_view id) override { return find(id).has_value(); }
  void for_each_top_level(absl::FunctionRef<void(const Stored&)> visit) override;
  bool may_have_edits() override { return true; }
  uint64_t rank(std::string_view id) override { return index_of(id) - first_edit(); }
  void walk(uint64_t rank, std::string_view prefix, absl::FunctionRef<bool(const Stored&)> visit) override;

 private:
  size_t index_of(std::string_view id);
  size_t first_edit();

  std::deque<std::string> copies_;
  std::vector<Stored> elements_;
  bool is_sorted_ = true;
};

}  // namespace capstan::json
