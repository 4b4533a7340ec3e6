#include "tools/commands/migration/import_abort.h"

#include "tools/commands/migration/tool_control.h"
#include "tools/import/import_target.h"
#include "tools/import/source_fence.h"

namespace capstan::tools {
namespace {

// Without the import's mark, the target may have taken writes, and the fence must stay.
bool is_unfinished_import(const ConnectionOptions& target, const std::string& source, bool was_aborted) {
  ServerConnection server(target);
  for (const UnfinishedImport& found : unfinished_imports(server, "STRONG")) {
    if (found.source != source) continue;
    if (!found.running || was_aborted) return true;
    throw std::runtime_error("the import runs on another machine, or was killed less than its --timeout ago");
  }
  return false;
}

}  // namespace

Report abort_import(const GlobalOptions& options, const ImportArguments& arguments) {
  const std::optional<std::string> last_words = request_abort(arguments.tool_name(options));
  const std::string source = arguments.source_name();
  const bool is_unfinished = !source.empty() && is_unfinished_import(options.server, source, last_words.has_value());
  if (!last_words && !is_unfinished) {
    throw std::runtime_error("no import with --follow runs on this machine for " + options.server.address() +
                             (source.empty() ? ". To lift the fence of a failed one, add its --from"
                                             : ", and the target has no unfinished import from " + source));
  }
  std::vector<std::string> lifted;
  if (is_unfinished) {
    const std::optional<SentinelGroup> group = arguments.find_group(options);
    lifted = SourceFence::lift(arguments.source_options(options, group), group);
  }
  std::string text = last_words ? "Ended: " + printable(*last_words) + ".\n" : "";
  if (is_unfinished)
    text += lifted.empty() ? "The source has no fence.\n" : "Lifted the fence of " + cell_text(lifted) + ".\n";
  return {true, {{"ended", last_words.has_value()}, {"lifted", lifted}}, text};
}

}  // namespace capstan::tools
