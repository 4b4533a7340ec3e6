#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <system_error>
#include <tuple>

#include "tools/backup/object_store.h"

namespace capstan::backup {
namespace {

[[noreturn]] void throw_file_error(int error, const std::string& action, const std::string& path) {
  const std::string text = "cannot " + action + " " + path + ": " + std::generic_category().message(error);
  for (const int temporary : {ENOSPC, EDQUOT, EIO, ESTALE, ETIMEDOUT, ENOTCONN, EHOSTDOWN}) {
    if (error == temporary) throw TemporaryError(text);
  }
  throw std::runtime_error(text);
}

class OpenFile {
 public:
  OpenFile(std::string path, int flags) : path_(std::move(path)), fd_(::open(path_.c_str(), flags | O_CLOEXEC, 0600)) {
    if (fd_ < 0 && errno == ENOENT && flags == O_RDONLY) throw MissingFile(path_);
    check(fd_, "open");
  }
  ~OpenFile() { ::close(fd_); }
  OpenFile(const OpenFile&) = delete;

  const std::string& path() const { return path_; }
  void sync() const { check(::fsync(fd_), "sync"); }
  // A backup by root must not lock out the service that owns the location. Some file systems have no owners.
  void give_to_owner_of(const std::filesystem::path& directory) const {
    struct stat status {};
    if (::geteuid() == 0 && ::stat(directory.c_str(), &status) == 0 && status.st_uid != 0)
      std::ignore = ::fchown(fd_, status.st_uid, status.st_gid);
  }
  void write(std::string_view bytes) const {
    while (!bytes.empty()) bytes.remove_prefix(check(::write(fd_, bytes.data(), bytes.size()), "write"));
  }
  std::string read(uint64_t offset, size_t size) const {
    std::string bytes(size, '\0');
    for (size_t done = 0; done < size;) {
      const size_t got = check(::pread(fd_, &bytes[done], size - done, static_cast<off_t>(offset + done)), "read");
      if (got == 0) throw DamagedFile(path_, "it is truncated");
      done += got;
    }
    return bytes;
  }

 private:
  size_t check(ssize_t result, const char* action) const {
    if (result < 0) throw_file_error(errno, action, path_);
    return static_cast<size_t>(result);
  }

  const std::string path_;
  const int fd_;
};

class DirectoryWriter final : public ObjectWriter {
 public:
  explicit DirectoryWriter(std::filesystem::path path)
      : path_(std::move(path)), file_(path_.string() + ".partial", O_WRONLY | O_CREAT | O_EXCL) {
    file_.give_to_owner_of(path_.parent_path());
  }
  ~DirectoryWriter() override { ::unlink(file_.path().c_str()); }

  void append(std::string_view bytes) override { file_.write(bytes); }
  void commit() override {
    file_.sync();
    if (std::rename(file_.path().c_str(), path_.c_str()) != 0) {
      if (errno == ENOENT) throw TemporaryError(file_.path() + " was deleted or pruned before it was complete");
      throw_file_error(errno, "rename", file_.path());
    }
    OpenFile(path_.parent_path(), O_RDONLY).sync();
  }

 private:
  const std::filesystem::path path_;
  const OpenFile file_;
};

class DirectoryStore final : public ObjectStore {
 public:
  explicit DirectoryStore(const std::string& path) : path_(path) {}

  std::vector<StoredObject> list(const std::string& prefix) override try {
    std::vector<StoredObject> objects;
    for (const auto& entry : std::filesystem::directory_iterator(path_)) {
      const std::string name = entry.path().filename();
      if (!name.starts_with(prefix)) continue;
      std::error_code error;
      const uint64_t size = entry.file_size(error);
      if (!error) objects.push_back({name, size});
      // Another process may have pruned the file. After any other error, the list would hide a backup.
      if (error && error != std::errc::no_such_file_or_directory && error != std::errc::is_a_directory)
        throw_file_error(error.value(), "list", entry.path());
    }
    return objects;
  } catch (const std::filesystem::filesystem_error& error) {
    throw_file_error(error.code().value(), "list", path_);
  }
  // The file stays open, so that it can be read to its end while another process prunes it.
  ObjectReader open(const StoredObject& object) override {
    const auto file = std::make_shared<OpenFile>(path_ / object.name, O_RDONLY);
    return read_in_ranges(object.size, [file](uint64_t offset, size_t size) { return file->read(offset, size); });
  }
  std::unique_ptr<ObjectWriter> create(const std::string& name) override {
    return std::make_unique<DirectoryWriter>(path_ / name);
  }
  void remove(const std::string& name) override { std::filesystem::remove(path_ / name); }

 private:
  const std::filesystem::path path_;
};

}  // namespace

std::unique_ptr<ObjectStore> open_directory(const std::string& path, bool create) {
  if (path.contains("://")) throw std::runtime_error("a location is a directory or s3://bucket/prefix");
  if (create && std::filesystem::create_directories(path)) OpenFile(path + "/..", O_RDONLY).sync();
  if (!std::filesystem::is_directory(path)) throw std::runtime_error(path + " is not a directory");
  return std::make_unique<DirectoryStore>(path);
}

}  // namespace capstan::backup
