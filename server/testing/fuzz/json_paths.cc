// Input: a JSON path and a document. The document must survive storage, and removing the matches must remove exactly
// their values. A document that is refused stands for damaged text, which must be safe to read.
#include <set>

#include "formats/json/editor.h"
#include "formats/json/element_reader.h"
#include "formats/json/parser.h"
#include "formats/json/selection.h"
#include "formats/json/text.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

size_t json_values_in(json::Document& document, json::Node& node) {
  json::Size size;
  return json::count_values(json::parse(json::text_of(document, node), size).value());
}

void check_json_erasure(json::Document& document, const json::Path& path, json::Matches& matches) {
  size_t remaining = json_values_in(document, document.root());
  json::keep_outermost(document, path, matches);
  for (json::Node* const match : matches) remaining -= json_values_in(document, *match);
  json::Size written;
  json::Editor editor(document, {}, written);
  for (json::Node* const match : matches) editor.remove(*match);
  CHECK(json_values_in(document, document.root()) == remaining);
  editor.finish();
  CHECK(json_values_in(document, document.root()) == remaining);
}

// Returns false for a refused document.
bool store_json(std::string_view text, json::MemorySource& source) {
  std::set<std::string> ids;
  for (json::ElementReader reader(text); !reader.done();) {
    const Result<json::Elements> elements = reader.next();
    if (!elements) return false;
    for (const auto& [id, value] : *elements) {
      if (!ids.insert(id).second) return false;
      source.add({id, value});
    }
  }
  return true;
}

bool run_json_path(std::string_view input) try {
  const std::vector<std::string_view> fields = split_fields(input);
  json::Budget budget;
  json::Size size;
  const Result<json::Path> path = json::parse_path(fields[0], budget);
  const std::string_view text =
      fields.size() > 1 ? fields[1] : R"({"a":[1,2.5,{"a":"xy 12","b":[null,true]}],"b":{"c":"^x","é":[[]]},"n":2})";
  const Result<json::Value> root = json::parse(text, size);
  if (json::MemorySource source; store_json(text, source))
    CHECK(root && json::document_text(source) == *json::print(*root), text);
  if (!path) return false;
  json::MemorySource source;
  if (root) CHECK(store_json(*json::print(*root), source), text);
  if (!root) source.add({"a", text});
  json::Document document(source, budget);
  json::Matches matches = json::select(document, *path);
  if (root && !path->is_root()) check_json_erasure(document, *path, matches);
  return root.ok();
} catch (const json::Rejection&) {
  return false;
}

Inputs json_path_samples() {
  return {".",
          "a[2].b[-1]",
          R"($ ..[?length(@) == count(@.*) || match(value(@..a), 'x.*') && @.* != $.a[*]])",
          "$..*..[0,0,'a']",
          R"($["b"]['\u00e9','\''].*)",
          "$.a[1:,:-1,::-2,0:9:3]",
          "$.a[?(@ >= $.n && !(@ == 1e3) || @.b[?@ != null])]",
          "$..[?(@.a =~ $.b.c || @ < 'y')]",
          R"($..[?(@ =~ "(?i)^(x|[^a-c\\d])+?.\\b\\s*(?:1{1,2}|\\W)2$")])",
          join_fields({"$..a", R"({"a":{"a":[-0.0,1e-7,18446744073709551615]},"":"é\n\" long text","a":[{}]})"}),
          join_fields({"$[?@==$[0]]", R"([{"x":1,"y":"\ud83d\ude00"}, {"y":"\u0000","x":1.0},false])"})};
}

}  // namespace

Target json_paths() { return {run_json_path, json_path_samples}; }

}  // namespace capstan::fuzz
