#include "server/scripting/script_store.h"

#include <algorithm>

namespace capstan::scripting {
namespace {

constexpr std::string_view kShaByLibrary = "libraries";
constexpr std::string_view kSourceByLibrary = "sources";
constexpr std::string_view kLibraryByFunction = "functions";

// One of those three hashes.
class StoredHash {
 public:
  StoredHash(Evaluation& evaluation, std::string_view name) : evaluation_(evaluation), key_(kFunctionDatabase, name) {}

  size_t size() { return evaluation_.collections().find(key_, ElementKind::kField).size; }
  std::optional<std::string_view> get(std::string_view field) {
    return size() == 0 ? std::nullopt : evaluation_.collections().element(key_, field);
  }
  void for_each(absl::FunctionRef<void(const Element&)> visit) {
    if (size() != 0) evaluation_.collections().for_each(key_, visit);
  }
  void put(std::string_view field, std::string_view value) {
    const Element element{evaluation_.keep(field), evaluation_.keep(value)};
    evaluation_.collections().put(key_, ElementKind::kField, {&element, 1});
  }
  bool remove(std::string_view field) {
    if (!get(field)) return false;
    const std::string_view kept = evaluation_.keep(field);
    evaluation_.collections().remove(key_, ElementKind::kField, {&kept, 1});
    return true;
  }

 private:
  Evaluation& evaluation_;
  const KeyRef key_;
};

}  // namespace

void ScriptStore::add_script(std::string_view sha, std::string_view source) {
  if (!has_script(sha)) evaluation_.strings().set(script_key(sha), source);
}

std::vector<std::string> ScriptStore::library_names() {
  std::vector<std::string> names;
  StoredHash(evaluation_, kShaByLibrary).for_each([&](const Element& entry) { names.emplace_back(entry.id); });
  std::sort(names.begin(), names.end());
  return names;
}

std::optional<std::string> ScriptStore::library_sha(std::string_view library) {
  return std::optional<std::string>(StoredHash(evaluation_, kShaByLibrary).get(library));
}

std::string_view ScriptStore::library_source(std::string_view library) {
  return StoredHash(evaluation_, kSourceByLibrary).get(library).value_or("");
}

std::optional<std::string> ScriptStore::library_of(std::string_view function) {
  return std::optional<std::string>(StoredHash(evaluation_, kLibraryByFunction).get(function));
}

// The database also holds the DatabaseMap.
void ScriptStore::remove_libraries() {
  for (const std::string_view name : {kShaByLibrary, kSourceByLibrary, kLibraryByFunction})
    evaluation_.keys().remove(KeyRef(kFunctionDatabase, name));
}

size_t ScriptStore::library_count() { return StoredHash(evaluation_, kShaByLibrary).size(); }

size_t ScriptStore::function_count() { return StoredHash(evaluation_, kLibraryByFunction).size(); }

void ScriptStore::add_library(const Library& library, std::string_view source) {
  StoredHash(evaluation_, kShaByLibrary).put(library.name, library.sha);
  StoredHash(evaluation_, kSourceByLibrary).put(library.name, source);
  for (const auto& entry : library.functions)
    StoredHash(evaluation_, kLibraryByFunction).put(entry.first, library.name);
}

bool ScriptStore::remove_library(std::string_view library) {
  if (!StoredHash(evaluation_, kShaByLibrary).remove(library)) return false;
  StoredHash(evaluation_, kSourceByLibrary).remove(library);
  StoredHash index(evaluation_, kLibraryByFunction);
  std::vector<std::string> functions;
  index.for_each([&](const Element& entry) {
    if (entry.value == library) functions.emplace_back(entry.id);
  });
  for (const std::string& function : functions) index.remove(function);
  return true;
}

}  // namespace capstan::scripting
