#include "tools/commands/backup/private_server.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <system_error>

#include "tools/backup/interrupt.h"

namespace capstan::tools {
namespace {

// Variables must not give the server the configuration of a real node, or let it talk to systemd.
std::vector<char*> environment_without_directives() {
  std::vector<char*> kept;
  for (char** each = environ; *each != nullptr; ++each) {
    const std::string_view variable(*each);
    if (!variable.starts_with("CAPSTAN_") && !variable.starts_with("NOTIFY_SOCKET=")) kept.push_back(*each);
  }
  kept.push_back(nullptr);
  return kept;
}

}  // namespace

std::string PrivateServer::find_program() {
  std::string program = std::filesystem::read_symlink("/proc/self/exe").replace_filename("capstan-server");
  if (access(program.c_str(), X_OK) != 0) throw std::system_error(errno, std::generic_category(), program);
  return program;
}

PrivateServer::PrivateServer(const std::string& directory, const std::vector<std::string>& flags)
    : log_path_(directory + "/server.log"), directory_(open(directory.c_str(), O_RDONLY | O_DIRECTORY)) {
  if (directory_ < 0) throw std::system_error(errno, std::generic_category(), "cannot open " + directory);
  // Both processes have the descriptor. The directory's own path may be too long for a socket's address.
  options_.unix_socket = "/proc/self/fd/" + std::to_string(directory_) + "/socket";
  options_.timeout_s = 600;  // only a slow disk can delay it
  try {
    std::vector<std::string> arguments = {find_program(), "--port", "0", "--unixsocket", options_.unix_socket};
    arguments.insert(arguments.end(), {"--dir", directory + "/data"});
    arguments.insert(arguments.end(), flags.begin(), flags.end());
    start(std::move(arguments));
    await_start();
  } catch (...) {
    stop();
    throw;
  }
}

// The server has a process group of its own, so that Ctrl-C reaches only this process.
void PrivateServer::start(std::vector<std::string> arguments) {
  std::vector<char*> words;
  for (std::string& argument : arguments) words.push_back(argument.data());
  words.push_back(nullptr);
  const std::vector<char*> environment = environment_without_directives();
  const pid_t parent = getpid();
  process_ = fork();
  if (process_ < 0) throw std::system_error(errno, std::generic_category(), "cannot start " + arguments[0]);
  if (process_ != 0) return;
  const int log = open(log_path_.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
  if (log >= 0 && dup2(log, STDOUT_FILENO) >= 0 && dup2(log, STDERR_FILENO) >= 0 && setpgid(0, 0) == 0 &&
      prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent)
    execve(words[0], words.data(), environment.data());
  _exit(1);
}

void PrivateServer::await_start() {
  while (waitpid(process_, nullptr, WNOHANG) == 0) {
    try {
      const RespSocket probe(options_);
      return;
    } catch (const ConnectionError&) {
      backup::interruptible_sleep(std::chrono::milliseconds(10));
    }
  }
  process_ = -1;
  throw std::runtime_error("the temporary server did not start: " + logged(" "));
}

void PrivateServer::stop() {
  if (process_ > 0 && kill(process_, SIGKILL) == 0) waitpid(process_, nullptr, 0);
  close(directory_);
}

std::string PrivateServer::logged(std::string_view text) const {
  std::string found;
  std::ifstream log(log_path_);
  for (std::string line; std::getline(log, line);) {
    if (line.contains(text)) found = line;
  }
  return found;
}

}  // namespace capstan::tools
