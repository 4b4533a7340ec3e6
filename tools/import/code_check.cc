#include "tools/import/code_check.h"

namespace capstan::tools {
namespace {

std::string code_error(const CommandCaller& call, const std::vector<std::string>& command) try {
  call(command);
  return {};
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kInvalid, ErrorKind::kUnsupported)) throw;
  return error.what();
}

}  // namespace

// For the target of an export, which has no RDB.CHECK. The library is extended so that it fails after it has registered
// its functions, and FUNCTION LOAD therefore stores nothing. Line numbers stay the same.
std::string probe_library(const CommandCaller& call, std::string_view source) {
  constexpr std::string_view kUndefinedName = "capstan_import_check_passed";
  const size_t newline = source.find('\n');
  std::string probe(source.substr(0, newline));
  if (newline != std::string_view::npos) {
    probe.append("\n(function(...) ");
    probe.append(source.substr(newline + 1)).append("\nend)() return ").append(kUndefinedName);
  }
  const std::string error = code_error(call, {"FUNCTION", "LOAD", "REPLACE", probe});
  return error.contains(kUndefinedName) ? "" : error;
}

std::string check_target_code(ImportTarget& target, RdbSurvey::Code code, std::string_view source, bool replaces_all) {
  const bool is_script = code == RdbSurvey::Code::kScript;
  const CommandCaller call = [&target](const auto& command) { target.control().call(command); };
  const char* const library_kind = replaces_all ? "ALONE" : "MERGE";
  return code_error(call, {"RDB.CHECK", is_script ? "SCRIPT" : library_kind, std::string(source)});
}

}  // namespace capstan::tools
