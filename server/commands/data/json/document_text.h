// A stored JSON document as text, for code outside the JSON commands.
#pragma once

#include <string>

namespace capstan {

class Evaluation;
struct KeyRef;

// Returns the compact text. Precondition: the key is a JSON document.
std::string document_text(Evaluation& eval, const KeyRef& key);

}  // namespace capstan
