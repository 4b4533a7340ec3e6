#include "server/process/rejoin.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <mutex>
#include <utility>

#include "base/clock.h"
#include "base/number_text.h"
#include "lmdb-store/io/file.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

// The mark is the directory that will receive the data, so a start can finish an interrupted move.
constexpr const char* kPendingDirectory = "/outdated.pending";
constexpr const char* kRestartedVariable = "_CAPSTAN_RESTARTED";

struct RestartPlan {
  std::string directory;
  std::vector<std::string> command_line;
  std::once_flag marked;
};

RestartPlan& restart_plan() {
  static RestartPlan plan;
  return plan;
}

[[noreturn]] void abandon_rejoin(const Error& error) {
  log_warning(error.message + ". Start this node with an empty directory");
  std::_Exit(EXIT_FAILURE);
}

// LMDB, for one, leaves its data file open across exec.
void close_descriptors_on_exec() {
  const Result<std::vector<std::string>> names = lmdb_store::posix_file_system().list("/proc/self/fd");
  if (!names) return;
  for (const std::string& name : *names) {
    const auto descriptor = static_cast<int>(parse_integer(name).value_or(0));
    if (descriptor > STDERR_FILENO) ::fcntl(descriptor, F_SETFD, FD_CLOEXEC);
  }
}

// The configuration file may name none of today's nodes.
Result<> keep_cluster_map(const std::string& from, const std::string& to) {
  const Result<std::optional<std::string>> map = read_file(from, "map");
  if (!map) return map.error();
  const Result<> made = lmdb_store::posix_file_system().make_directory(to);
  return made ? replace_file(to, "map", map->value()) : made;
}

}  // namespace

void enable_rejoin(std::string directory, const std::vector<std::string_view>& arguments) {
  RestartPlan& plan = restart_plan();
  plan.directory = std::move(directory);
  std::array<char, PATH_MAX> program{};
  const bool found = ::readlink("/proc/self/exe", program.data(), program.size() - 1) > 0;
  plan.command_line.emplace_back(found ? program.data() : program_invocation_name);
  for (const std::string_view argument : arguments) plan.command_line.emplace_back(argument);
}

bool restarted_to_rejoin() { return std::getenv(kRestartedVariable) != nullptr; }

void mark_data_outdated(std::string_view reason) {
  RestartPlan& plan = restart_plan();
  CHECK(!plan.directory.empty(), reason);
  std::call_once(plan.marked, [&] {
    log_warning("the data directory is outdated: " + std::string(reason) + ". This node rejoins as a new member");
    Result<> done = lmdb_store::posix_file_system().make_directory(plan.directory + kPendingDirectory);
    if (done) done = lmdb_store::posix_file_system().sync_directory(plan.directory);
    if (!done) abandon_rejoin(done.error());
  });
}

void rejoin_as_new_member(std::string_view reason) {
  mark_data_outdated(reason);
  std::vector<std::string>& command_line = restart_plan().command_line;
  std::vector<char*> arguments = {program_invocation_name};
  for (size_t i = 1; i < command_line.size(); ++i) arguments.push_back(command_line[i].data());
  arguments.push_back(nullptr);
  std::string restarted = std::string(kRestartedVariable) + "=1";
  std::vector<char*> environment = {restarted.data()};
  for (char** variable = environ; *variable != nullptr; ++variable) environment.push_back(*variable);
  environment.push_back(nullptr);
  close_descriptors_on_exec();
  ::execve(command_line[0].c_str(), arguments.data(), environment.data());
  abandon_rejoin(system_error(errno, "cannot restart " + command_line[0]));
}

Result<> set_outdated_data_aside(const std::string& directory) {
  lmdb_store::FileSystem& files = lmdb_store::posix_file_system();
  const std::string pending = directory + kPendingDirectory;
  const auto exists = [](const std::string& path) { return ::access(path.c_str(), F_OK) == 0; };
  if (!exists(pending)) return {};
  Result<> done;
  for (const char* const part : {"/shards", "/journal", "/manifest"}) {
    if (done && exists(directory + part) && !exists(pending + part))
      done = files.rename(directory + part, pending + part);
  }
  if (done && exists(pending + "/shards/map")) done = keep_cluster_map(pending + "/shards", directory + "/shards");
  const std::string kept = directory + "/outdated-" + std::to_string(wall_ms());
  if (done) done = files.sync_directory(pending);
  if (done) done = files.sync_directory(directory);
  if (done) done = files.rename(pending, kept);
  if (done) done = files.sync_directory(directory);
  if (!done) return Error{done.error().code, done.error().message + ". Start this node with an empty directory"};
  log_warning("the outdated data is kept in " + kept + "; delete it once this node has caught up");
  return {};
}

}  // namespace capstan
