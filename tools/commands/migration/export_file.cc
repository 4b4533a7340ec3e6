#include "tools/commands/migration/export_file.h"

#include <sys/stat.h>

#include "formats/rdb/changed_error.h"
#include "tools/backup/interrupt.h"
#include "tools/commands/backup/frozen_copy.h"
#include "tools/import/import_target.h"
#include "tools/import/rdb_file.h"
#include "tools/rdb_export/content_check.h"
#include "tools/rdb_export/conversion.h"

namespace capstan::tools {
namespace {

// The server refuses the export too, but once the file has begun it cannot tell the client why. So this question is
// only for the message, and may fail.
void require_no_import(const ConnectionOptions& options) try {
  ServerConnection server(options);
  const std::vector<UnfinishedImport> imports = unfinished_imports(server, "STRONG");
  if (imports.empty()) return;
  throw std::runtime_error("LOADING " + imports[0].describe() + "; complete it, or run import --finish");
} catch (const ReplyError&) {
  return;
}

struct FileExportArguments {
  std::string path;
  std::string target;
  bool json_module = false;
  bool skip_filters = false;
  bool skip_unsupported = false;
  backup::ReadOptions read;
};

class FileExport {
 public:
  FileExport(const GlobalOptions& options, const FileExportArguments& arguments)
      : options_(options), arguments_(arguments), target_(target_of(arguments)), bar_(!options.json) {}
  ~FileExport() {
    if (has_partial_) std::remove(partial_.c_str());
  }

  Report run() {
    if (struct stat status{}; lstat(arguments_.path.c_str(), &status) == 0 && !S_ISREG(status.st_mode))
      throw std::runtime_error(arguments_.path + " exists and is not a regular file");
    RdbFile file = download();
    if (!target_ || downloaded_->found.empty()) return publish(file, *downloaded_);
    if (!downloaded_->unsupported.kinds.empty() && !arguments_.skip_unsupported) return refusal();
    RdbFile converted = RdbFile::create(partial_);  // the download stays open without a name
    rdb_export::convert(file.reader([this](double done) { bar_.show(done, "converting"); }), *target_, partial_);
    rdb_export::ContentCheck written(target_);
    written.read(converted.reader([this](double done) { bar_.show(done, "verifying"); }));
    return publish(converted, written);
  }

 private:
  using Content = rdb_export::Content;

  static std::optional<rdb_export::FileTarget> target_of(const FileExportArguments& arguments) {
    std::optional<rdb_export::FileTarget> target = rdb_export::FileTarget::parse(arguments.target);
    if (target) target->has_json_module = arguments.json_module;
    return target;
  }

  // SYNC needs no disk space and no writes at the source, but gives a snapshot only while nothing changes.
  RdbFile download() {
    require_no_import(options_.server);
    ServerConnection server(options_.server);
    server.call({"CONSISTENCY", "STRONG"});
    std::optional<RdbFile> file;
    try {
      file = download_from(server);
    } catch (const std::runtime_error& error) {
      if (std::string_view(error.what()).find(rdb::kChangedError) == std::string_view::npos)
        throw std::runtime_error(std::string("the export failed: ") + error.what() + "; see also the server's log");
    }
    if (!file) file = download_frozen_copy();
    require_no_import(options_.server);
    return std::move(*file);
  }

  RdbFile download_frozen_copy() {
    backup::catch_stop_signals();
    std::remove(partial_.c_str());
    std::optional<FrozenCopy> copy;
    try {
      copy.emplace(options_.server, partial_ + ".d", arguments_.read,
                   [this](double done, const std::string& detail) { bar_.show(std::min(done, 1.0), detail); });
      ServerConnection server(copy->server().options());
      return download_from(server);
    } catch (const std::runtime_error& error) {
      const std::string key = copy ? copy->server().logged("cannot export the key") : "";
      throw std::runtime_error(std::string("the data are changing, and taking a snapshot of them failed: ") +
                               error.what() + (key.empty() ? "" : " (" + key + ")"));
    }
  }

  RdbFile download_from(ServerConnection& server) {
    const auto keys = static_cast<double>(std::max<uint64_t>(server.count_keys(), 1));
    server.call({"REPLCONF", "capa", "eof", "rdb-only", "1"});
    if (arguments_.skip_filters) server.call({"REPLCONF", "skip-filters", "1"});
    RdbFile file = RdbFile::create(partial_);
    has_partial_ = true;
    downloaded_.emplace(target_);
    const auto progress = [&] {
      backup::throw_if_interrupted();
      bar_.show(static_cast<double>(downloaded_->keys) / keys, "exporting");
    };
    server.socket().send_command({"SYNC"});
    downloaded_->read(file.downloader(server.socket(), progress));
    return file;
  }

  Report report(bool ok, Json fields, const std::string& outcome) const {
    const Json rows = fields["unsupported"] = findings_rows(downloaded_->unsupported, "unsupported");
    return {ok, fields, table(rows, {"unsupported", "count", "first-keys"}) + outcome};
  }

  Report refusal() const {
    std::string error = arguments_.target + " cannot load this content; use --skip-unsupported to export the rest";
    if (downloaded_->found.contains(Content::kJson) && !arguments_.json_module)
      error += ", or --json-module if the server has one";
    return report(false, {{"error", error}}, "Nothing was exported: " + error + ".\n");
  }

  std::string warning() const {
    if (target_) return "the file lacks the content that " + arguments_.target + " cannot load";
    if (downloaded_->found.contains(Content::kFilters))
      return "only Capstan loads this file, because it has Bloom filters; --skip-filters leaves them out";
    return "some servers refuse a file with this content; name yours, as in --for redis-7.0 or --for valkey-9.1";
  }

  Report publish(RdbFile& file, const rdb_export::ContentCheck& content) {
    file.publish(arguments_.path);
    has_partial_ = false;
    Report result =
        report(true, {{"keys", content.keys}, {"libraries", content.libraries}, {"bytes", file.size()}},
               "Exported " + std::to_string(content.keys) + " keys and " + std::to_string(content.libraries) +
                   " function libraries to " + printable(arguments_.path) + ".\n");
    if (downloaded_->unsupported.kinds.empty()) return result;
    result.fields["warning"] = warning();
    result.text += "Warning: " + warning() + ".\n";
    return result;
  }

  const GlobalOptions& options_;
  const FileExportArguments& arguments_;
  const std::optional<rdb_export::FileTarget> target_;
  const std::string partial_ = arguments_.path + ".partial";
  bool has_partial_ = false;
  std::optional<rdb_export::ContentCheck> downloaded_;
  ProgressBar bar_;
};

std::string check_file_target(const std::string& name) {
  return rdb_export::FileTarget::parse(name) ? "" : "expected a version from 7.0 on, such as redis-8.8 or valkey-9.1";
}

}  // namespace

Action define_file_export(CLI::App& command, const backup::ReadOptions& read) {
  const auto arguments = std::make_shared<FileExportArguments>();
  CLI::Option* const file = command.add_option("file", arguments->path, "The RDB file to write");
  CLI::Option* const target =
      command.add_option("--for", arguments->target, "The server that will load it, such as redis-7.0 or valkey-9.1");
  target->check(check_file_target)->needs(file);
  command.add_flag("--json-module", arguments->json_module, "That server has a JSON module")->needs(target);
  command.add_flag("--skip-filters", arguments->skip_filters, "Leave out Bloom filters, which Redis cannot load")
      ->needs(file);
  return [arguments, &command, &read](const GlobalOptions& options) {
    arguments->read = read;
    arguments->skip_unsupported = command.get_option("--skip-unsupported")->as<bool>();
    if (arguments->skip_unsupported && arguments->target.empty())
      throw std::runtime_error("--skip-unsupported needs --for, which names the server that will load the file");
    return FileExport(options, *arguments).run();
  };
}

}  // namespace capstan::tools
