// The text of stored values. The messages of errors are ready to be replied.
#pragma once

#include <string>
#include <string_view>

#include "formats/json/document.h"
#include "formats/json/printer.h"

namespace capstan::json {

// Returns the canonical compact text for a member or for the root element. The root element cannot have members,
// because those are elements of their own.
Result<std::string> element_text(std::string_view id, std::string_view text);

// A value that is not stored, as a document.
class TextDocument {
 public:
  // The text is canonical.
  TextDocument(std::string_view text, Budget& budget);

  Document& tree() { return document_; }
  Node& value() { return value_; }

 private:
  MemorySource source_;
  Document document_;
  Node value_;
};

// The memory of the outlines and merged texts that this thread caches.
size_t cached_bytes();
// Shrinks those caches if other threads need the memory (cache_memory.h).
void trim_caches();

// --- these may throw a Rejection
void print(Document& document, Node& node, Printer& printer);
// The compact text, of any length.
std::string text_of(Document& document, Node& node);
std::string document_text(ElementSource& source);
// Precondition: the node is no container.
Value scalar_of(Document& document, Node& node);

}  // namespace capstan::json
