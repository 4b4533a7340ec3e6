#include "formats/json/text_reader.h"

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <utility>

#include "base/hash.h"
#include "formats/json/lru_cache.h"

namespace capstan::json {

struct Outline : CacheEntry {
  // The hash of a member's name or the index of an item, and where that child begins in its container.
  using Start = std::pair<uint32_t, uint32_t>;
  struct LargeValue {
    uint32_t size = 0;
    uint32_t fingerprint = 0;  // this and the rest are computed on first use
    uint32_t children = 0;
    std::vector<Start> starts = {};  // sorted
  };

  absl::flat_hash_map<uint32_t, LargeValue> values;  // by their offset in the element
};

namespace {

constexpr size_t kBytesBetweenItemStarts = 256;

thread_local LruCache<Outline> outline_cache;

// `at` is the opening quote.
size_t string_end(std::string_view text, size_t at) {
  for (++at; at < text.size(); ++at) {
    if (text[at] == '"') return at + 1;
    at += text[at] == '\\';
  }
  reject(kDamagedText);
}

// Returns the end of the value at `at`, and reports the start and the end of each string and container in it.
template <typename Report>
size_t scan_value(std::string_view text, size_t at, Report report) {
  uint32_t starts[kMaxDepth];
  size_t depth = 0;
  while (at < text.size()) {
    const char c = text[at];
    if (c == '"') {
      const size_t start = std::exchange(at, string_end(text, at));
      report(start, at);
      if (depth == 0) return at;
    } else if (c == '{' || c == '[') {
      if (depth == kMaxDepth) break;
      starts[depth++] = static_cast<uint32_t>(at++);
    } else if (c == '}' || c == ']') {
      if (depth == 0) return at;
      report(starts[--depth], ++at);
      if (depth == 0) return at;
    } else if (c == ',' && depth == 0) {
      return at;
    } else {
      ++at;
    }
  }
  reject(kDamagedText);
}

uint32_t offset_of(Fragment value) { return static_cast<uint32_t>(value.text.data() - value.element->bytes.data()); }
uint32_t short_hash(std::string_view bytes) { return std::max<uint32_t>(1, static_cast<uint32_t>(hash64(bytes))); }

// Steps through the children of a container.
struct ChildCursor {
  Fragment container;
  const Outline* outline;
  size_t at = 1;  // in the container's text
  std::string_view name = {};
  Fragment child = {};

  bool next() {
    const std::string_view text = container.text;
    if (at + 1 >= text.size()) return false;
    if (text[0] == '{') {
      const size_t end = string_end(text, at);
      name = text.substr(at + 1, end - at - 2);
      at = end + 1;
    }
    size_t end = child_end();
    if (end < text.size() && text[end] == Fragment::kSuffixMark) end += Fragment::kSuffixBytes;
    if (end <= at || end >= text.size()) reject(kDamagedText);
    child = Fragment::of(container.element, text.substr(at, end - at));
    at = end + 1;
    return true;
  }

  size_t child_end() const {
    if (outline != nullptr) {
      const auto found = outline->values.find(offset_of(container) + static_cast<uint32_t>(at));
      if (found != outline->values.end()) return at + found->second.size;
    }
    return scan_value(container.text, at, [](size_t, size_t) {});
  }
};

Outline::LargeValue& large_value(Outline& outline, Fragment value) {
  const auto found = outline.values.find(offset_of(value));
  if (found == outline.values.end()) reject(kDamagedText);
  return found->second;
}

const Outline::LargeValue& with_starts(Outline& outline, Fragment container) {
  Outline::LargeValue& value = large_value(outline, container);
  if (value.children != 0) return value;
  std::vector<Outline::Start> starts;
  uint32_t count = 0;
  ChildCursor cursor{container, &outline};
  for (size_t start = cursor.at; cursor.next(); start = cursor.at, ++count) {
    if (container.text[0] == '{') {
      starts.emplace_back(short_hash(cursor.name), start);
    } else if (count == 0 || start - starts.back().second >= kBytesBetweenItemStarts) {
      starts.emplace_back(count, start);
    }
  }
  std::sort(starts.begin(), starts.end());
  value.starts = starts;  // a copy has no spare capacity
  value.children = count;
  outline_cache.resize(outline, outline.memory_bytes + starts.size() * sizeof(Outline::Start));
  return value;
}

// Returns a cursor whose next() finds the item.
ChildCursor cursor_before(Fragment array, Outline* outline, size_t index) {
  ChildCursor cursor{array, outline};
  if (outline != nullptr && index > 0) {
    const auto& starts = with_starts(*outline, array).starts;
    const auto& [first, offset] = *std::prev(std::ranges::upper_bound(starts, index, {}, &Outline::Start::first));
    index -= first;
    cursor.at = offset;
  }
  while (index > 0 && cursor.next()) --index;
  return cursor;
}

}  // namespace

Fragment Fragment::with_suffix(const Stored* element, std::string_view stored_text) {
  if (stored_text.size() <= kSuffixBytes) reject(kDamagedText);
  Fragment fragment{element, stored_text.substr(0, stored_text.size() - kSuffixBytes)};
  const char* const digits = stored_text.data() + fragment.text.size() + 1;
  std::from_chars(digits, digits + 2 * sizeof fragment.kept_fingerprint, fragment.kept_fingerprint, 16);
  if (fragment.kept_fingerprint == 0) reject(kDamagedText);
  return fragment;
}

std::string with_kept_fingerprint(std::string text, uint32_t fingerprint) {
  char suffix[Fragment::kSuffixBytes + 1];
  std::snprintf(suffix, sizeof suffix, "%c%08x%08x%c", Fragment::kSuffixMark, fingerprint, short_hash(text),
                Fragment::kSuffixMark);
  return std::move(text += suffix);
}

Outline* TextReader::outline_of(Fragment value) {
  if (value.text.size() < kLargeTextBytes) return nullptr;
  const Stored& element = *value.element;
  std::shared_ptr<Outline>& outline = outlines_[&element];
  if (outline) return outline.get();
  outline = outline_cache.get(element.version != 0 ? element.version : hash64(element.bytes));
  if (outline->values.empty()) {
    scan_value(element.bytes, 0, [&](size_t start, size_t end) {
      if (end - start >= kLargeTextBytes)
        outline->values[static_cast<uint32_t>(start)].size = static_cast<uint32_t>(end - start);
    });
    outline_cache.resize(*outline,
                         outline->memory_bytes + outline->values.capacity() * sizeof(*outline->values.begin()));
  }
  return outline.get();
}

void TextReader::for_each_child(Fragment container, Visitor visit) { for_each_item(container, 0, SIZE_MAX, visit); }

void TextReader::for_each_item(Fragment array, size_t first, size_t count, Visitor visit) {
  for (ChildCursor cursor = cursor_before(array, outline_of(array), first); count > 0 && cursor.next(); --count) {
    budget_.charge(1 + (cursor.name.size() + std::min(cursor.child.text.size(), kLargeTextBytes)) / 64);
    visit(cursor.name, cursor.child);
  }
}

void TextReader::split_object(std::string_view text, Visitor visit) {
  for (ChildCursor cursor{{nullptr, text}, nullptr}; cursor.next();) visit(cursor.name, cursor.child);
}

size_t TextReader::child_count(Fragment container) {
  if (Outline* const outline = outline_of(container)) return with_starts(*outline, container).children;
  size_t count = 0;
  budget_.charge(1 + container.text.size() / 64);
  for (ChildCursor cursor{container, nullptr}; cursor.next();) ++count;
  return count;
}

Fragment TextReader::item(Fragment array, size_t index) {
  budget_.charge(1 + std::min(array.text.size(), kBytesBetweenItemStarts) / 64);
  ChildCursor cursor = cursor_before(array, outline_of(array), index);
  return cursor.next() ? cursor.child : Fragment();
}

Fragment TextReader::member(Fragment object, std::string_view escaped_name) {
  Outline* const outline = outline_of(object);
  ChildCursor cursor{object, outline};
  budget_.charge(1 + (outline == nullptr ? object.text.size() : escaped_name.size()) / 64);
  if (outline == nullptr) {
    while (cursor.next()) {
      if (cursor.name == escaped_name) return cursor.child;
    }
    return {};
  }
  const auto& starts = with_starts(*outline, object).starts;
  const uint32_t hash = short_hash(escaped_name);
  for (auto at = std::ranges::lower_bound(starts, Outline::Start(hash, 0)); at != starts.end() && at->first == hash;
       ++at) {
    budget_.charge(1);
    cursor.at = at->second;
    if (cursor.next() && cursor.name == escaped_name) return cursor.child;
  }
  return {};
}

uint32_t TextReader::fingerprint(Fragment value) {
  if (!value.exists() || value.kept_fingerprint != 0) return value.kept_fingerprint;
  Outline* const outline = outline_of(value);
  if (outline == nullptr) return short_hash(value.text);
  uint32_t& hash = large_value(*outline, value).fingerprint;
  return hash != 0 ? hash : hash = short_hash(value.text);
}

size_t cached_outline_bytes() { return outline_cache.memory_bytes(); }

void trim_outline_cache() { outline_cache.trim(); }

}  // namespace capstan::json
