#include "server/tools/init/new_directory.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <set>

namespace capstan::tools::init {
namespace {

void require_written(bool has_succeeded, const std::filesystem::path& path) {
  const int number = errno;
  if (!has_succeeded) throw std::system_error(number, std::generic_category(), "cannot write " + path.string());
}

void write_and_sync(const std::filesystem::path& path, int flags, std::string_view text = {}) {
  const int descriptor = ::open(path.c_str(), flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
  require_written(descriptor >= 0, path);
  const absl::Cleanup close_file = [descriptor] { ::close(descriptor); };
  while (!text.empty()) {
    const ssize_t written = ::write(descriptor, text.data(), text.size());
    require_written(written > 0, path);
    text.remove_prefix(static_cast<size_t>(written));
  }
  require_written(::fsync(descriptor) == 0, path);
}

void fill_directory(const std::filesystem::path& root, const Files& files) {
  std::set<std::filesystem::path> folders{root};
  for (const auto& [name, text] : files) {
    const std::filesystem::path folder = (root / name).parent_path();
    if (folders.insert(folder).second) require_written(::mkdir(folder.c_str(), S_IRWXU) == 0, folder);
    write_and_sync(root / name, O_WRONLY | O_CREAT | O_EXCL, text);
  }
  for (const std::filesystem::path& folder : folders) write_and_sync(folder, O_DIRECTORY);
}

}  // namespace

void write_new_directory(std::filesystem::path path, const Files& files) {
  if (!path.has_filename()) path = path.parent_path();
  if (exists(symlink_status(path))) throw std::runtime_error(path.string() + " exists, and init overwrites nothing");
  // Ctrl-C takes effect once the staging directory is gone.
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  const absl::Cleanup unblock = [&before] { pthread_sigmask(SIG_SETMASK, &before, nullptr); };

  const std::filesystem::path parent = absolute(path).parent_path();
  std::string staging = parent / ".capstan-init-XXXXXX";
  require_written(::mkdtemp(staging.data()) != nullptr, path);
  try {
    fill_directory(staging, files);
    // If the path has appeared meanwhile, this replaces at most an empty directory.
    require_written(::rename(staging.c_str(), path.c_str()) == 0, path);
  } catch (const std::exception&) {
    std::error_code ignored;
    std::filesystem::remove_all(staging, ignored);
    throw;
  }
  write_and_sync(parent, O_DIRECTORY);
}

}  // namespace capstan::tools::init
