// The scripts and function libraries of a shard. They are keys of two reserved databases, so they are replicated,
// recovered and repaired like any data. lmdb-store/FORMAT.md lists the keys.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/eval/evaluation.h"
#include "server/scripting/compiled_code.h"

namespace capstan::scripting {

// The evaluation must read rows at once. Returned views are valid until the next call.
class ScriptStore {
 public:
  explicit ScriptStore(Evaluation& evaluation) : evaluation_(evaluation) {}

  bool has_script(std::string_view sha) { return evaluation_.keys().exists(script_key(sha)); }
  std::string_view script_source(std::string_view sha) { return evaluation_.strings().get(script_key(sha)).value; }
  // `source` outlives the record.
  void add_script(std::string_view sha, std::string_view source);
  void remove_scripts() { evaluation_.databases().clear(kScriptDatabase); }

  // In alphabetical order.
  std::vector<std::string> library_names();
  std::optional<std::string> library_sha(std::string_view library);
  std::string_view library_source(std::string_view library);
  // `function` is in lower case.
  std::optional<std::string> library_of(std::string_view function);
  size_t library_count();
  size_t function_count();
  void add_library(const Library& library, std::string_view source);
  // False: there is none.
  bool remove_library(std::string_view library);
  void remove_libraries();

 private:
  KeyRef script_key(std::string_view sha) { return {kScriptDatabase, evaluation_.keep(sha)}; }

  Evaluation& evaluation_;
};

}  // namespace capstan::scripting
