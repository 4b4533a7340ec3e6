#include "server/tools/export_file.h"

#include <sys/stat.h>

#include "server/tools/import/import_target.h"
#include "server/tools/import/rdb_file.h"

namespace capstan::tools {
namespace {

// The server refuses the export too, but once the file has begun it cannot tell the client why. Earlier releases lack
// the command, and the user may lack the permission.
void require_no_import(const ConnectionOptions& options) try {
  ServerConnection server(options);
  const std::vector<UnfinishedImport> imports = unfinished_imports(server, "STRONG");
  if (imports.empty()) return;
  throw std::runtime_error("LOADING " + imports[0].describe() + "; complete it, or run import --finish");
} catch (const ReplyError&) {
  return;
}

Report export_rdb(const GlobalOptions& options, const std::string& path, bool skips_filters) {
  if (struct stat status{}; lstat(path.c_str(), &status) == 0 && !S_ISREG(status.st_mode))
    throw std::runtime_error(path + " exists and is not a regular file");
  require_no_import(options.server);
  ServerConnection server(options.server);
  server.call({"CONSISTENCY", "STRONG"});
  const auto keys = static_cast<double>(std::max<uint64_t>(server.count_keys(), 1));
  server.call({"REPLCONF", "capa", "eof", "rdb-only", "1"});
  if (skips_filters) server.call({"REPLCONF", "skip-filters", "1"});
  RespSocket& socket = server.socket();
  const std::string partial = path + ".partial";
  RdbFile file = RdbFile::create(partial);
  RdbSurvey survey;
  ProgressBar bar(!options.json);
  const auto progress = [&] { bar.show(static_cast<double>(survey.keys) / keys, "exporting"); };
  try {
    socket.send_command({"SYNC"});
    survey_rdb(file.downloader(socket, progress), UINT64_MAX, survey);
    require_no_import(options.server);
    file.publish(path);
  } catch (const std::runtime_error& error) {
    std::remove(partial.c_str());
    throw std::runtime_error(std::string("the export failed: ") + error.what() + "; see also the server's log");
  }
  Report report{true,
                {{"keys", survey.keys}, {"libraries", survey.libraries}, {"bytes", file.size()}},
                "Exported " + std::to_string(survey.keys) + " keys and " + std::to_string(survey.libraries) +
                    " function libraries to " + printable(path) + ".\n"};
  if (survey.filters > 0) {
    const std::string warning =
        "only Capstan loads this file, because it has Bloom filters; --skip-filters leaves them out";
    report.fields["warning"] = warning;
    report.text += "Warning: " + warning + ".\n";
  }
  return report;
}

}  // namespace

Action define_file_export(CLI::App& command) {
  const auto path = std::make_shared<std::string>();
  CLI::Option* const file = command.add_option("file", *path, "The RDB file to write");
  const auto skips_filters = std::make_shared<bool>(false);
  command.add_flag("--skip-filters", *skips_filters, "Leave out Bloom filters, which Redis cannot load")->needs(file);
  return [path, skips_filters](const GlobalOptions& options) { return export_rdb(options, *path, *skips_filters); };
}

}  // namespace capstan::tools
