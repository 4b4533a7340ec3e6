// capstan-inspect: shows and verifies a data directory.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>

#include "base/number_text.h"
#include "base/version.h"
#include "server/process/data_directory.h"
#include "tools/inspect/inspect.h"

namespace capstan::inspect {
namespace {

constexpr std::string_view kUsage = R"(usage: capstan-inspect [COMMAND] [OPTIONS] DIRECTORY

DIRECTORY is a server's data directory (its --dir). No command changes the data.

Commands:
  status        each shard's size, lost keys, Raft term, indexes and members
  log           the Raft log, or a single node's log, as far as the journal still holds it
  verify        checks all checksums, with progress on standard error
  files         journal segments and LMDB tables (the default)

Options:
  --shard N     only this shard's data file and log
  --from INDEX  log: only entries from this index on
  --journal     files: a line for each journal entry
  --rows        files: a line for each key
  --version     shows the version
  --help        shows this help

Exit status: 0 if all is well, 1 for damage or an unreadable directory, 2 for wrong usage.
)";

using Command = bool (*)(const Arguments&);
constexpr std::pair<std::string_view, Command> kCommands[] = {
    {"status", show_status}, {"log", show_log}, {"verify", verify}, {"files", show_files}};

// Returns nullptr for wrong usage.
Command parse(const std::vector<std::string_view>& words, Arguments& arguments) {
  const auto* const named = std::find_if(std::begin(kCommands), std::end(kCommands),
                                         [&](const auto& entry) { return !words.empty() && entry.first == words[0]; });
  const Command command = named == std::end(kCommands) ? show_files : named->second;
  for (size_t i = named == std::end(kCommands) ? 0 : 1; i < words.size(); ++i) {
    const int64_t number = i + 1 < words.size() ? parse_integer(words[i + 1]).value_or(-1) : -1;
    if (words[i] == "--rows" && command == show_files) {
      arguments.rows = true;
    } else if (words[i] == "--journal" && command == show_files) {
      arguments.journal = true;
    } else if (words[i] == "--from" && command == show_log && number >= 0) {
      arguments.from_index = static_cast<uint64_t>(number);
      ++i;
    } else if (words[i] == "--shard" && number >= 0 && number <= UINT16_MAX && arguments.shards.empty()) {
      arguments.shards = {static_cast<ShardId>(number)};
      ++i;
    } else if (!words[i].starts_with('-') && arguments.directory.empty()) {
      arguments.directory = words[i];
    } else {
      return nullptr;
    }
  }
  return arguments.directory.empty() ? nullptr : command;
}

// A merge leaves a gap in the ids. The manifest tells that from a missing directory. Without one, every gap is damage.
bool find_shards(Arguments& arguments) {
  const auto names = lmdb_store::posix_file_system().list(arguments.directory + "/shards");
  if (!names) return report(arguments.directory, names.error());
  int64_t highest = 0;
  for (const std::string& name : *names) {
    if (const int64_t id = parse_integer(name).value_or(0); id <= UINT16_MAX) highest = std::max(highest, id);
  }
  const Result<Manifest> manifest = Manifest::read(arguments.directory);
  const bool has_manifest = manifest && lmdb_store::posix_file_system().list(arguments.directory + "/manifest");
  for (int64_t id = 0; id <= highest; ++id) {
    const std::string name = std::to_string(id);
    if (id == 0 || !has_manifest || std::ranges::contains(*names, name) ||
        std::ranges::contains(manifest->missing, "shards/" + name + "/data.mdb"))
      arguments.shards.push_back(static_cast<ShardId>(id));
  }
  return true;
}

int run(const std::vector<std::string_view>& words) {
  if (std::ranges::contains(words, "--version")) {
    fmt::print("capstan-inspect {}\n", kCapstanVersion);
    return 0;
  }
  const bool help = std::ranges::contains(words, "--help");
  Arguments arguments;
  const Command command = parse(words, arguments);
  if (command == nullptr) {
    fmt::print(help ? stdout : stderr, "{}", kUsage);
    return help ? 0 : 2;
  }
  return (!arguments.shards.empty() || find_shards(arguments)) && command(arguments) ? 0 : 1;
}

}  // namespace

std::string megabytes(uint64_t bytes) { return fmt::format("{:.1f} MB", static_cast<double>(bytes) / 1e6); }

std::string clock_text(const Clock& clock) {
  std::string text;
  for (const Dot& dot : clock)
    text += fmt::format(" {}{:016x}:{}", dot.log.agreed() ? "R " : "", dot.log.value, dot.number);
  return text.empty() ? " nothing" : text;
}

bool report(const std::string& what, const Error& error) {
  fmt::print(stderr, "{}: {}\n", what, error.message);
  return false;
}

Result<> read_journals(const std::string& directory, const lmdb_store::EntryCallback& callback) {
  lmdb_store::FileSystem& files = lmdb_store::posix_file_system();
  if (const auto listed = files.list(lmdb_store::journal_directory(directory)); !listed) return listed.error();
  const auto read = lmdb_store::recover_journals(files, directory, {.read_only = true}, callback);
  return read ? Result<>() : read.error();
}

}  // namespace capstan::inspect

int main(int count, char** words) try {
  return capstan::inspect::run({words + std::min(count, 1), words + count});
} catch (const std::exception& failure) {
  std::fprintf(stderr, "capstan-inspect: %s\n", failure.what());
  return 1;
}
