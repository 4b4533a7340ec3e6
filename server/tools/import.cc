// capstan-admin import: loads an RDB file, or copies a live Redis and follows it until cut-over (docs/migration.md).
#include <csignal>
#include <iostream>

#include "base/clock.h"
#include "server/process/text.h"
#include "server/tools/rdb_file.h"
#include "server/tools/rdb_loader.h"
#include "server/tools/redis_source.h"
#include "server/tools/subcommand.h"

namespace capstan::tools {
namespace {

struct ImportArguments {
  std::string file;
  std::string source_address;
  ConnectionOptions source;
  TlsArguments source_tls;
  bool follow = false;
  bool replace = false;
  bool merge = false;
  bool skip_unsupported = false;
  bool dry_run = false;
};

volatile std::sig_atomic_t cut_over_requested = 0;

void request_cut_over(int signal_number) {
  cut_over_requested = 1;
  std::signal(signal_number, SIG_DFL);
}

class Import {
 public:
  Import(const GlobalOptions& options, const ImportArguments& arguments)
      : options_(options), arguments_(arguments), server_(options.server) {
    server_.call({"CONSISTENCY", "STRONG", "TIMEOUT", std::to_string(options.server.timeout_s * 900)});
    max_string_bytes_ = std::stoull(server_.call({"CONFIG", "GET", "proto-max-bulk-len"}).at(1).get<std::string>());
  }

  Report run() {
    if (!arguments_.replace && !arguments_.merge && !arguments_.dry_run && server_.count_keys() > 0)
      throw std::runtime_error("the target has keys; use --replace to delete them, or --merge to keep them");
    RdbFile file = arguments_.source_address.empty() ? verify_file() : download();
    Report report = survey_report();
    if (!report.ok || arguments_.dry_run) return report;
    LoadCounts counts;
    try {
      counts = load(file);
      if (arguments_.follow) follow();
    } catch (const std::runtime_error& error) {
      throw std::runtime_error(std::string(error.what()) + ". The import is incomplete; run it again with " +
                               (arguments_.merge ? "--merge" : "--replace"));
    }
    report.fields.update({{"imported", counts.keys}, {"expired", counts.expired}, {"commands", commands_}});
    report.text +=
        "Imported " + std::to_string(counts.keys) + " keys; " + std::to_string(counts.expired) + " had expired.\n";
    if (arguments_.follow) report.text += "Cut over after " + std::to_string(commands_) + " further commands.\n";
    return report;
  }

 private:
  RdbFile verify_file() {
    RdbFile file = RdbFile::open(arguments_.file);
    ProgressBar bar(!options_.json);
    survey_rdb(file.reader([&](double fraction) { bar.show(fraction, "verifying"); }), max_string_bytes_, survey_);
    return file;
  }

  RdbFile download() {
    ConnectionOptions source = arguments_.source.at(arguments_.source_address);
    source.timeout_s = options_.server.timeout_s;
    source.tls = arguments_.source_tls.load();
    double keys = 0;
    for (const auto& [database, counts] : ServerConnection(source).info("keyspace"))
      keys += std::stod(counts.substr(counts.find('=') + 1));
    RdbFile file = RdbFile::temporary();
    ProgressBar bar(!options_.json);
    const auto progress = [&] { bar.show(static_cast<double>(survey_.keys) / std::max(keys, 1.0), "downloading"); };
    progress();
    source_.emplace(source);
    survey_rdb(file.downloader(source_->socket(), progress), max_string_bytes_, survey_);
    if (!arguments_.follow) source_.reset();
    return file;
  }

  Report survey_report() const {
    Json rows = Json::array();
    for (const auto& [what, found] : survey_.unsupported)
      rows.push_back({{"unsupported", what}, {"count", found.count}, {"first-keys", found.first_keys}});
    const bool ok = rows.empty() || arguments_.skip_unsupported;
    return {ok,
            {{"keys", survey_.keys}, {"libraries", survey_.libraries}, {"unsupported", rows}},
            table(rows, {"unsupported", "count", "first-keys"}) + "The snapshot has " + std::to_string(survey_.keys) +
                " keys and " + std::to_string(survey_.libraries) + " function libraries.\n" +
                (ok ? "" : "Nothing was imported. Use --skip-unsupported to import the rest.\n")};
  }

  // Lets the shards work in parallel. Earlier releases refuse the command, and do so anyway.
  void drop_order_across_shards() {
    server_.socket().send_command({"CONSISTENCY", "ORDER", "SHARD"});
    server_.socket().read_reply();
  }

  LoadCounts load(RdbFile& file) {
    drop_order_across_shards();
    if (arguments_.replace) {
      server_.call({"FLUSHALL"});
      server_.call({"FUNCTION", "FLUSH"});
    }
    ProgressBar bar(!options_.json);
    const auto progress = [&](double fraction) {
      bar.show(fraction, "loading");
      if (source_) source_->keep_alive();
    };
    rdb::Input in(file.reader(progress), max_string_bytes_);
    return load_rdb(in, target_, {arguments_.merge, arguments_.follow ? &hold_ : nullptr});
  }

  void follow() {
    constexpr int64_t kReportIntervalMs = 1000;
    std::signal(SIGINT, request_cut_over);
    std::signal(SIGTERM, request_cut_over);
    std::cerr << "Following the source. To cut over, stop its writers, then press Ctrl-C.\n";
    source_database_ = std::stoull(survey_.stream_database);
    ProgressBar bar(!options_.json);
    for (int64_t next_report_ms = 0; cut_over_requested == 0; apply_more()) {
      if (monotonic_ms() < next_report_ms) continue;
      next_report_ms = monotonic_ms() + kReportIntervalMs;
      bar.show(1, std::to_string(commands_) + " commands applied, " + lag_text());
    }
    bar.show(1, "cutting over once the source is idle");
    cut_over();
  }

  void cut_over() {
    constexpr int64_t kIdleMs = 500;
    for (bool idle = false; !idle;) {
      const int64_t asked_ms = monotonic_ms();
      const int64_t end = source_->source_offset();
      do {
        apply_more();
      } while (source_->offset() < end || in_transaction_);
      idle = last_write_ms_ + kIdleMs <= asked_ms;
    }
    source_.reset();
    hold_.release(server_.socket(), target_);
  }

  std::string lag_text() const {
    try {
      return std::to_string(source_->source_offset() - source_->offset()) + " bytes behind";
    } catch (const ConnectionError& error) {
      return printable(error.what());
    }
  }

  void apply_more() {
    source_->poll([this](Words command) { apply(command); });
    target_.drain();
  }

  // The commands of a transaction are sent singly, because they may belong to different shards.
  void apply(Words command) {
    const auto is = [&](auto... names) { return (same_word(command[0], names) || ...); };
    if (is("multi", "exec")) in_transaction_ = is("multi");
    if (is("select")) source_database_ = std::stoull(std::string(command.back()));
    if (is("multi", "exec", "select", "ping", "replconf", "publish", "spublish")) return;
    if (arguments_.merge && is("flushall", "flushdb", "swapdb"))
      throw std::runtime_error("the source ran " + std::string(command[0]) +
                               ", which would affect the target's other keys");
    if (source_database_ >= kUserDatabases) throw std::runtime_error("the source wrote to a database above 15");
    target_.select(source_database_);
    hold_.forward(command, target_);
    ++commands_;
    if (!is("del", "unlink")) last_write_ms_ = monotonic_ms();  // an idle source still deletes expired keys
  }

  const GlobalOptions& options_;
  const ImportArguments& arguments_;
  ServerConnection server_;
  WritePipeline target_{server_.socket()};
  uint64_t max_string_bytes_ = 0;
  RdbSurvey survey_;

  std::optional<RedisSource> source_;
  ExpiryHold hold_;
  uint64_t source_database_ = 0;
  bool in_transaction_ = false;
  int64_t last_write_ms_ = 0;
  uint64_t commands_ = 0;
};

std::string check_source_address(const std::string& address) {
  const size_t colon = address.rfind(':');
  std::string port = colon == std::string::npos ? "" : address.substr(colon + 1);
  return CLI::Range(1, 65535)(port).empty() ? "" : "expected HOST:PORT";
}

}  // namespace

Action define_import(CLI::App& command) {
  const auto arguments = std::make_shared<ImportArguments>();
  CLI::Option* const file = command.add_option("file", arguments->file, "An RDB file");
  CLI::Option* const from = command.add_option("--from", arguments->source_address, "HOST:PORT of a live Redis");
  from->check(check_source_address)->excludes(file);
  command.callback([file, from] {
    if (file->empty() && from->empty()) throw CLI::RequiredError("A file or --from");
  });
  command.add_option("--from-user", arguments->source.user, "Its user name")->needs(from);
  command.add_option("--from-pass", arguments->source.password, "Its password")->envname("REDIS_SOURCE_AUTH");
  arguments->source_tls.define(command, "--from-");
  command.get_option("--from-tls")->needs(from);
  CLI::Option* const follow =
      command.add_flag("--follow", arguments->follow, "Apply its writes until Ctrl-C")->needs(from);
  CLI::Option* const replace =
      command.add_flag("--replace", arguments->replace, "Delete the target's keys and functions first");
  command.add_flag("--merge", arguments->merge, "Overwrite keys of the same name, and keep others")->excludes(replace);
  command.add_flag("--skip-unsupported", arguments->skip_unsupported, "Leave out what Capstan cannot hold");
  command.add_flag("--dry-run", arguments->dry_run, "Only verify the snapshot")->excludes(follow);
  return [arguments](const GlobalOptions& options) { return Import(options, *arguments).run(); };
}

}  // namespace capstan::tools
