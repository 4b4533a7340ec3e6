#include "tools/commands/backup/matching_restore.h"

#include <absl/strings/str_format.h>

#include <filesystem>

#include "tools/backup/interrupt.h"
#include "tools/backup/shard_loader.h"
#include "tools/commands/backup/key_restorer.h"
#include "tools/commands/backup/scratch_server.h"

namespace capstan::tools {
namespace {

// The values are read one by one, because each may be large.
void pass_dumps(RespSocket& scratch, const std::vector<std::string>& names, KeyRestorer& restorer) {
  std::string requests;
  for (const std::string& name : names) {
    for (const std::string_view command : {"PEXPIRETIME", "DUMP"}) {
      append_array_header(requests, 2);
      append_bulk(requests, command);
      append_bulk(requests, name);
    }
  }
  scratch.send(requests);
  for (const std::string& name : names) {
    const resp::Reply expiry = scratch.read_reply();
    if (expiry.is_error()) throw ReplyError(expiry.text);
    const int64_t expire_at_ms = std::max<int64_t>(std::stoll(std::string(expiry.text)), 0);
    const resp::Reply dump = scratch.read_reply();
    if (dump.is_error()) {
      restorer.add_failure(name, dump.text);
    } else if (!dump.is_null) {  // otherwise it has expired since the scan
      restorer.add({name, expire_at_ms, std::string(dump.text)});
    }
  }
}

void copy_matching_keys(const ScratchServer& scratch, const backup::RestoreRequest& request, KeyRestorer& restorer,
                        const backup::Progress& progress) {
  ServerConnection source(scratch.server().options());
  const auto all_keys = static_cast<double>(std::max<uint64_t>(source.count_keys(), 1));
  uint64_t seen = 0;
  for (Database database = 0; database < kUserDatabases; ++database) {
    source.call({"SELECT", std::to_string(database)});
    restorer.select(database);
    std::string cursor = "0";
    do {
      backup::throw_if_interrupted();
      const Json page = source.call({"SCAN", cursor, "COUNT", "256"});
      cursor = page.at(0);
      std::vector<std::string> names = page.at(1);
      // A large write that the backup caught in progress may have created another key.
      std::erase_if(names, [&](const std::string& name) { return !request.selects(name); });
      pass_dumps(source.socket(), names, restorer);
      seen += names.size();
      progress(static_cast<double>(seen) / all_keys, absl::StrFormat("copying: %d keys", seen));
    } while (cursor != "0");
  }
  restorer.flush();
}

Report matching_report(const backup::PreparedRestore& prepared, const KeyRestorer& restorer) {
  const std::string time = backup::time_text(prepared.time_ms);
  const Json failures = findings_rows(restorer.failures(), "error");
  Report report{failures.empty(),
                {{"id", prepared.plan.backup.id},
                 {"time", time},
                 {"restored", restorer.restored()},
                 {"kept", restorer.kept()},
                 {"failed", failures}},
                absl::StrFormat("Restored %d keys as of %s from backup %s.\n", restorer.restored(), time,
                                prepared.plan.backup.id)};
  if (restorer.kept() != 0)
    report.text += absl::StrFormat("Kept %d keys that exist. --replace overwrites them.\n", restorer.kept());
  if (!failures.empty())
    report.text += "These keys are not restored:\n" + table(failures, {"error", "count", "first-keys"});
  if (restorer.restored() + restorer.kept() == 0 && failures.empty()) {
    report.ok = false;
    report.text += "No key of that time matches, or all that do have expired since.\n";
  }
  if (!prepared.warning.empty()) {
    report.fields["warning"] = prepared.warning;
    report.text += prepared.warning + "\n";
  }
  return report;
}

}  // namespace

Report restore_matching_keys(const backup::Catalog& catalog, const backup::RestoreRequest& request,
                             FailoverConnection& target, const backup::Progress& progress) {
  KeyRestorer restorer(target, request.replace);
  const std::string folder = absl::StrFormat("capstan-restore-%d", backup::random_identity());
  const ScratchServer scratch(target, std::filesystem::temp_directory_path() / folder);
  FeedEndpoint copy(scratch.server().options(), {});
  backup::RestoreRequest load = request;
  load.may_read_once = true;
  backup::PreparedRestore prepared = prepare_restore(catalog, load, copy.client, progress);
  load.may_read_once = false;
  while (!backup::restore(catalog.store(), load, prepared, copy.client, progress))
    prepared = prepare_restore(catalog, load, copy.client, progress);
  try {
    copy_matching_keys(scratch, request, restorer, progress);
  } catch (const std::runtime_error& error) {
    throw std::runtime_error(
        absl::StrFormat("the restore has stopped after %d keys, and can be repeated once this is mended: %s",
                        restorer.restored(), error.what()));
  }
  return matching_report(prepared, restorer);
}

}  // namespace capstan::tools
