#include "server/commands/data/json/document_text.h"

#include "server/eval/evaluation.h"
#include "server/json/elements.h"

namespace capstan {

std::string document_text(Evaluation& eval, const KeyRef& key) {
  // Members that another root hides are not read, so their siblings are no conflict.
  const std::string_view root = eval.collections().element(key, kJsonRootId).value_or(json::kObjectRoot);
  if (!root.starts_with('{')) return std::string(root);
  json::Elements elements;
  eval.collections().for_each(key, [&](const Element& element) { elements.emplace_back(element.id, element.value); });
  return json::from_elements(elements);
}

}  // namespace capstan
