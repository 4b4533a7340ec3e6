// Input: a JSON path and a document. The document must survive storage, and the path must select the same values from
// the members that it reaches as from the whole document.
#include <algorithm>

#include "server/json/edits.h"
#include "server/json/element_reader.h"
#include "server/json/parser.h"
#include "server/json/printer.h"
#include "server/json/reach.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

void check_json_reach(json::Value root, const json::Path& path, const json::Matches& expected) {
  const json::Reach reach(path, json::Use::kWhole);
  if (!root.is<json::Object>() || reach.all != json::Need::kNothing) return;
  std::erase_if(*root.as<json::Object>(), [&](const json::Member& member) {
    return std::ranges::count(reach.members, member.name, &json::Reach::Named::name) == 0;
  });
  json::Budget budget;
  const json::Matches matches = json::select(root, path, budget).value();
  CHECK(matches.size() == expected.size());
  for (size_t i = 0; i < matches.size(); ++i)
    CHECK(*json::print(*matches[i].value) == *json::print(*expected[i].value));
}

void check_json_erasure(json::Value& root, json::Matches& matches) {
  size_t remaining = json::size_of(root).values;
  json::keep_outermost(matches);
  for (const json::Match& match : matches) remaining -= json::size_of(*match.value).values;
  json::erase_matches(root, matches, json::Erase::kAll);
  CHECK(json::size_of(root).values == remaining);
}

// Returns an empty text for a refused document.
std::string json_text_after_storage(std::string_view document) {
  json::Elements elements;
  for (json::ElementReader reader(document); !reader.done();) {
    const Result<json::Elements> more = reader.next();
    if (!more) return {};
    elements.insert(elements.end(), more->begin(), more->end());
  }
  return json::from_elements(elements);
}

bool run_json_path(std::string_view input) {
  const std::vector<std::string_view> fields = split_fields(input);
  json::Budget budget;
  json::Size size;
  const Result<json::Path> path = json::parse_path(fields[0], budget);
  const std::string_view document =
      fields.size() > 1 ? fields[1] : R"({"a":[1,2.5,{"a":"xy 12","b":[null,true]}],"b":{"c":"^x","é":[[]]},"n":2})";
  Result<json::Value> root = json::parse(document, size);
  CHECK(root || !json::is_compact(document, 0), document);
  const std::string stored = json_text_after_storage(document);
  CHECK(stored.empty() || json::parse(stored, size).ok(), document);
  if (!root || !path) return false;
  const std::string text = *json::print(*root);
  CHECK(json_text_after_storage(text) == text, text);
  Result<json::Matches> matches = json::select(*root, *path, budget);
  if (!matches) return false;
  check_json_reach(*root, *path, *matches);
  if (!path->is_root()) check_json_erasure(*root, *matches);
  return true;
}

Inputs json_path_samples() {
  return {".",
          "a[2].b[-1]",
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
