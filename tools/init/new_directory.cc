#include "tools/init/new_directory.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <fstream>

namespace capstan::tools::init {
namespace {

namespace fs = std::filesystem;

constexpr char kStagingPrefix[] = ".capstan-init-";
constexpr fs::perms kPrivateFile = fs::perms::owner_read | fs::perms::owner_write;

void require_written(bool has_succeeded, const fs::path& path) {
  const int number = errno;
  if (!has_succeeded) throw std::system_error(number, std::generic_category(), "cannot write " + path.string());
}

// Without `mode`, the file keeps its own.
void write_and_sync(const fs::path& path, int flags, fs::perms mode = fs::perms::unknown, std::string_view text = {}) {
  const int descriptor = ::open(path.c_str(), flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
  require_written(descriptor >= 0, path);
  const absl::Cleanup close_file = [descriptor] { ::close(descriptor); };
  while (!text.empty()) {
    const ssize_t written = ::write(descriptor, text.data(), text.size());
    require_written(written > 0, path);
    text.remove_prefix(static_cast<size_t>(written));
  }
  // File systems without modes, such as FAT, refuse the change.
  if (mode != fs::perms::unknown)
    require_written(::fchmod(descriptor, static_cast<mode_t>(mode & fs::perms::all)) == 0 || errno == EPERM, path);
  require_written(::fsync(descriptor) == 0, path);
}

// Returns the target for the copy of a link. It leads into the copy if the link leads into `tree`, and otherwise to
// the same file as the link. Both arguments are canonical, except for the link's own name.
fs::path copied_link_target(const fs::path& link, const fs::path& tree) {
  fs::path text = read_symlink(link);
  const fs::path named = link.parent_path() / text;
  std::error_code unresolvable;
  const fs::path folder = weakly_canonical(named.parent_path(), unresolvable);
  if (unresolvable) return text;
  const fs::path target = (folder / named.filename()).lexically_normal();
  if (*target.lexically_relative(tree).begin() != "..") return target.lexically_relative(link.parent_path());
  return text.is_absolute() ? text : target;
}

// Fills the staging directory. Names are relative to it.
class DirectoryWriter {
 public:
  DirectoryWriter(fs::path root, const Files& files) : root_(std::move(root)), files_(files) {}

  void copy_tree(const fs::path& original, const fs::path& name) {
    const fs::path tree = canonical(original);
    copy_contents(tree, name, tree);
  }

  void finish() {
    for (const auto& [name, text] : files_) {
      if (name.has_parent_path()) make_folder(name.parent_path(), fs::perms::owner_all);
      write_and_sync(root_ / name, O_WRONLY | O_CREAT | O_EXCL, kPrivateFile, text);
    }
    // Modes come last, and inner folders first, because a mode may forbid writing.
    for (auto folder = folders_.rbegin(); folder != folders_.rend(); ++folder)
      write_and_sync(root_ / folder->first, O_DIRECTORY, folder->second);
    write_and_sync(root_, O_DIRECTORY);
  }

 private:
  void make_folder(const fs::path& name, fs::perms mode) {
    const fs::path path = root_ / name;
    if (folders_.emplace(name, mode).second) require_written(::mkdir(path.c_str(), S_IRWXU) == 0, path);
  }

  void copy_contents(const fs::path& folder, const fs::path& name, const fs::path& tree) {
    for (const fs::directory_entry& entry : fs::directory_iterator(folder)) {
      const fs::path last = entry.path().filename();
      if (!files_.contains(name / last) && !last.string().starts_with(kStagingPrefix))
        copy_entry(entry, name / last, tree);
    }
  }

  void copy_entry(const fs::directory_entry& entry, const fs::path& name, const fs::path& tree) {
    const auto is_inside = [&name](const auto& file) { return file.first.parent_path() == name; };
    if (entry.is_symlink() && std::ranges::any_of(files_, is_inside)) {
      // Writing through the link would change the original.
      make_folder(name, entry.status().permissions());
      copy_tree(entry.path(), name);
    } else if (entry.is_symlink()) {
      create_symlink(copied_link_target(entry.path(), tree), root_ / name);
    } else if (entry.is_directory()) {
      make_folder(name, entry.status().permissions());
      copy_contents(entry.path(), name, tree);
    } else if (entry.is_regular_file()) {
      copy_file(entry.path(), root_ / name);
      write_and_sync(root_ / name, O_RDONLY, entry.status().permissions());
    } else {
      throw std::runtime_error("cannot copy " + entry.path().string() + ": it is no file, directory or symbolic link");
    }
  }

  const fs::path root_;
  const Files& files_;
  std::map<fs::path, fs::perms> folders_;
};

// Ctrl-C takes effect once the result is destroyed.
auto defer_signals() {
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &before);
  return absl::MakeCleanup([before] { pthread_sigmask(SIG_SETMASK, &before, nullptr); });
}

// Writes all new contents before it renames the first, so that a full disk changes nothing. The paths are canonical.
void exchange_contents(const Files& files) {
  std::map<fs::path, std::string> staged;
  const absl::Cleanup discard = [&staged] {
    for (const auto& [path, temporary] : staged) ::unlink(temporary.c_str());
  };
  for (const auto& [path, text] : files) {
    std::string& temporary = staged[path] = (path.parent_path() / kStagingPrefix).string() + "XXXXXX";
    const int descriptor = ::mkstemp(temporary.data());
    require_written(descriptor >= 0, path);
    const absl::Cleanup close_file = [descriptor] { ::close(descriptor); };
    struct stat old {};
    require_written(::stat(path.c_str(), &old) == 0, path);
    require_written(::fchown(descriptor, old.st_uid, old.st_gid) == 0 || errno == EPERM, path);
    write_and_sync(temporary, O_WRONLY, static_cast<fs::perms>(old.st_mode), text);
  }
  for (const auto& [path, temporary] : staged) {
    require_written(::rename(temporary.c_str(), path.c_str()) == 0, path);
    write_and_sync(path.parent_path(), O_DIRECTORY);
  }
}

}  // namespace

void replace_files(const fs::path& directory, const Files& files, const std::function<void()>& last_step) {
  Files before;
  Files after;
  for (const auto& [name, text] : files) {
    const fs::path path = canonical(directory / name);
    std::ifstream file(path);
    require_written(file.is_open(), path);
    before[path].assign(std::istreambuf_iterator<char>(file), {});
    after[path] = text;
  }
  const auto deferred = defer_signals();
  exchange_contents(after);
  try {
    last_step();
  } catch (const std::exception&) {
    exchange_contents(before);
    throw;
  }
}

void rename_folder(const fs::path& from, const fs::path& to) {
  require_written(::rename(from.c_str(), to.c_str()) == 0, to);
  write_and_sync(absolute(to).parent_path(), O_DIRECTORY);
}

void write_new_directory(fs::path path, const Files& files, const fs::path& original) {
  if (!path.has_filename()) path = path.parent_path();
  if (exists(symlink_status(path))) throw std::runtime_error(path.string() + " exists, and init overwrites nothing");
  const auto deferred = defer_signals();
  const fs::path parent = absolute(path).parent_path();
  std::string staging = (parent / kStagingPrefix).string() + "XXXXXX";
  require_written(::mkdtemp(staging.data()) != nullptr, path);
  try {
    DirectoryWriter writer(staging, files);
    if (!original.empty()) writer.copy_tree(original, {});
    writer.finish();
    // If the path has appeared meanwhile, this replaces at most an empty directory.
    require_written(::rename(staging.c_str(), path.c_str()) == 0, path);
  } catch (const std::exception&) {
    std::error_code ignored;
    fs::remove_all(staging, ignored);
    throw;
  }
  write_and_sync(parent, O_DIRECTORY);
}

}  // namespace capstan::tools::init
