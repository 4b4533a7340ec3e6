#include "server/process/restart.h"

#include <fcntl.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>

#include "base/number_text.h"
#include "lmdb-store/io/file.h"

namespace capstan {
namespace {

constexpr const char* kRestartedVariable = "_CAPSTAN_RESTARTED";

std::atomic<bool> has_unsaved_settings = false;

std::vector<std::string>& command_line_for_restart() {
  static std::vector<std::string> words;
  return words;
}

// The path of a replaced file ends with " (deleted)".
std::string running_program() {
  std::error_code error;
  const std::filesystem::path path = std::filesystem::read_symlink("/proc/self/exe", error);
  return error ? program_invocation_name : path.string();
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

}  // namespace

void enable_restart(const std::vector<std::string_view>& arguments) {
  std::vector<std::string>& words = command_line_for_restart();
  words.push_back(running_program());
  for (const std::string_view argument : arguments) words.emplace_back(argument);
}

bool has_restarted() { return std::getenv(kRestartedVariable) != nullptr; }

void set_has_unsaved_settings(bool has) { has_unsaved_settings.store(has); }

std::string_view restart_obstacle() {
  const std::vector<std::string>& words = command_line_for_restart();
  if (words.empty() || words[0] != running_program()) return "its program file has been replaced";
  return has_unsaved_settings.load() ? "it would lose values of CONFIG SET that CONFIG REWRITE has not saved" : "";
}

Error restart_process() {
  std::vector<std::string>& words = command_line_for_restart();
  std::vector<char*> arguments = {program_invocation_name};
  for (size_t i = 1; i < words.size(); ++i) arguments.push_back(words[i].data());
  arguments.push_back(nullptr);
  std::string restarted = std::string(kRestartedVariable) + "=1";
  std::vector<char*> environment = {restarted.data()};
  for (char** variable = environ; *variable != nullptr; ++variable) environment.push_back(*variable);
  environment.push_back(nullptr);
  close_descriptors_on_exec();
  ::execve(words[0].c_str(), arguments.data(), environment.data());
  return system_error(errno, "cannot restart " + words[0]);
}

}  // namespace capstan
