// Finds values in stored text without parsing it. For a large text it uses an outline: where each large value ends, and
// where the children of a large container begin. An outline takes one pass over the text, and each thread caches the
// outlines that it has used last.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>

#include "formats/json/element_source.h"
#include "formats/json/limits.h"

namespace capstan::json {

// The compact text of one value.
struct Fragment {
  const Stored* element = nullptr;  // whose bytes contain the text; nullptr for a small computed value
  std::string_view text;
  // If the text was compacted, its earlier fingerprint. It is stored in a suffix, which `text` leaves out. The values
  // inside may then have suffixes too, so the text is not JSON.
  uint32_t kept_fingerprint = 0;

  static Fragment of(const Stored* element, std::string_view stored_text) {
    return stored_text.ends_with(kSuffixMark) ? with_suffix(element, stored_text) : Fragment{element, stored_text};
  }
  std::string_view stored_text() const {
    return {text.data(), text.size() + (kept_fingerprint != 0 ? kSuffixBytes : 0)};
  }
  bool exists() const { return !text.empty(); }

  // The suffix is the mark, the fingerprint and a checksum of the text in hexadecimal, and the mark again.
  static constexpr char kSuffixMark = '~';
  static constexpr size_t kSuffixBytes = 18;

 private:
  static Fragment with_suffix(const Stored* element, std::string_view stored_text);
};

// Appends the suffix of a compacted text.
std::string with_kept_fingerprint(std::string text, uint32_t fingerprint);

struct Outline;

// The memory of this thread's cached outlines.
size_t cached_outline_bytes();
void trim_outline_cache();

class TextReader {
 public:
  // A name is escaped, and has no quotes. Items have none.
  using Visitor = absl::FunctionRef<void(std::string_view name, Fragment child)>;

  explicit TextReader(Budget& budget) : budget_(budget) {}

  void for_each_child(Fragment container, Visitor visit);
  // Visits `count` items from an index on, or as many as the array has.
  void for_each_item(Fragment array, size_t first, size_t count, Visitor visit);
  // Like for_each_child(), for a text that is not stored and is read only once.
  static void split_object(std::string_view text, Visitor visit);
  size_t child_count(Fragment container);
  // Both return an empty fragment if the child is missing.
  Fragment item(Fragment array, size_t index);
  Fragment member(Fragment object, std::string_view escaped_name);
  // A hash of the text, which edits store. It is 0 only for an empty fragment.
  uint32_t fingerprint(Fragment value);

 private:
  // Returns nullptr for a small value.
  Outline* outline_of(Fragment value);

  Budget& budget_;
  absl::flat_hash_map<const Stored*, std::shared_ptr<Outline>> outlines_;
};

}  // namespace capstan::json
