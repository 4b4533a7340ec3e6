#include "formats/json/text.h"

#include <absl/cleanup/cleanup.h>

#include "base/hash.h"
#include "formats/json/lru_cache.h"
#include "formats/json/parser.h"
#include "formats/json/scanner.h"

namespace capstan::json {
namespace {

// The compact text of a value with its edits applied. Applying an edit costs as much as copying kilobytes, so a thread
// caches the texts that it has printed, until their document changes.
struct MergedText : CacheEntry {
  uint64_t version = 0;
  std::string text;
};
thread_local LruCache<MergedText> merged_texts;
constexpr size_t kLeastCachedEdits = 8;

void print_prefetched(Document& document, Node& node, Printer& printer) {
  if (printer.overflowed()) return;
  const bool is_complete = document.has_complete_text(node);
  if (is_complete && (printer.is_compact() || !is_container(document.type(node)))) return printer.raw(node.value.text);
  const bool is_object = document.type(node) == Type::kObject;
  printer.open(is_object ? "{" : "[");
  document.for_each_child(node, [&](Node& child) {
    is_object ? printer.member(child.key) : printer.element();
    print_prefetched(document, child, printer);
  });
  printer.close(is_object ? "}" : "]");
}

}  // namespace

Result<std::string> element_text(std::string_view id, std::string_view text) {
  const bool is_root = id == kJsonRootId;
  if (!is_root && !is_utf8(id)) return invalid("ERR the name of a member must be UTF-8");
  Result<std::string> canonical = canonical_text(text, is_root ? 0 : 1);
  if (canonical && is_root && canonical->starts_with('{') && *canonical != kObjectRoot)
    return invalid("ERR resolve the root with {} to keep the members, or replace them with JSON.SET");
  return canonical;
}

// As a member, so that an object is one text.
TextDocument::TextDocument(std::string_view text, Budget& budget)
    : document_(source_, budget), value_(document_.element("value")) {
  source_.add({value_.key, text});
}

size_t cached_bytes() { return cached_outline_bytes() + merged_texts.memory_bytes(); }

void trim_caches() {
  trim_outline_cache();
  merged_texts.trim();
}

void print(Document& document, Node& node, Printer& printer) {
  if (printer.overflowed()) return;
  printer.on_growth([&document](size_t bytes) { document.elements().expect_allocation(bytes); });
  const absl::Cleanup forget_document = [&printer] { printer.on_growth(nullptr); };
  if (document.has_complete_text(node)) return print_prefetched(document, node, printer);
  const std::optional<DocumentVersion> version =
      printer.is_compact() && node.has_edits ? document.elements().version() : std::nullopt;
  const uint64_t key = version ? mix64(version->key, hash64(document.address(node))) : 0;
  if (const MergedText* const cached = version ? merged_texts.find(key) : nullptr;
      cached != nullptr && cached->version == version->content)
    return printer.raw(cached->text);

  const size_t start = printer.text().size();
  document.prefetch(node);
  print_prefetched(document, node, printer);
  const std::string_view text = std::string_view(printer.text()).substr(start);
  if (!version || printer.overflowed() || !document.elements().version()) return;
  if (node.edits.edits().size() < kLeastCachedEdits || text.size() > CacheMemory::most_for_one() / 2) return;
  const std::shared_ptr<MergedText> entry = merged_texts.get(key);
  entry->version = version->content;
  entry->text = text;
  merged_texts.resize(*entry, LruCache<MergedText>::kEntryBytes + entry->text.capacity());
}

std::string text_of(Document& document, Node& node) {
  Printer printer(SIZE_MAX);
  print(document, node, printer);
  document.budget().charge(printer.text().size() / 16);
  return std::move(printer.text());
}

std::string document_text(ElementSource& source) {
  Budget budget = Budget::unlimited();
  Document document(source, budget);
  return text_of(document, document.root());
}

Value scalar_of(Document& document, Node& node) {
  document.budget().charge(document.open(node).value.text.size() / 32);
  return stored_scalar(node.value.text);
}

}  // namespace capstan::json
