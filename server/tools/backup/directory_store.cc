#include <fcntl.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <system_error>

#include "server/tools/backup/object_store.h"

namespace capstan::backup {
namespace {

class OpenFile {
 public:
  OpenFile(std::string path, int flags) : path_(std::move(path)), fd_(::open(path_.c_str(), flags | O_CLOEXEC, 0600)) {
    check(fd_, "open");
  }
  ~OpenFile() { ::close(fd_); }
  OpenFile(const OpenFile&) = delete;

  const std::string& path() const { return path_; }
  void sync() const { check(::fsync(fd_), "sync"); }
  void write(std::string_view bytes) const {
    while (!bytes.empty()) bytes.remove_prefix(check(::write(fd_, bytes.data(), bytes.size()), "write"));
  }
  std::string read(uint64_t offset, size_t size) const {
    std::string bytes(size, '\0');
    for (size_t done = 0; done < size;) {
      const size_t got = check(::pread(fd_, &bytes[done], size - done, static_cast<off_t>(offset + done)), "read");
      if (got == 0) throw std::runtime_error(path_ + " is truncated");
      done += got;
    }
    return bytes;
  }

 private:
  size_t check(ssize_t result, const char* action) const {
    if (result >= 0) return static_cast<size_t>(result);
    const int error = errno;
    throw std::system_error(error, std::generic_category(), std::string("cannot ") + action + " " + path_);
  }

  const std::string path_;
  const int fd_;
};

class DirectoryWriter final : public ObjectWriter {
 public:
  explicit DirectoryWriter(std::filesystem::path path)
      : path_(std::move(path)), file_(path_.string() + ".partial", O_WRONLY | O_CREAT | O_EXCL) {}
  ~DirectoryWriter() override { ::unlink(file_.path().c_str()); }

  void append(std::string_view bytes) override { file_.write(bytes); }
  void commit() override {
    file_.sync();
    std::filesystem::rename(file_.path(), path_);
    OpenFile(path_.parent_path(), O_RDONLY).sync();
  }

 private:
  const std::filesystem::path path_;
  const OpenFile file_;
};

class DirectoryStore final : public ObjectStore {
 public:
  explicit DirectoryStore(const std::string& path) : path_(path) {}

  std::vector<StoredObject> list() override {
    std::vector<StoredObject> objects;
    for (const auto& entry : std::filesystem::directory_iterator(path_)) {
      std::error_code no_file;
      const uint64_t size = entry.file_size(no_file);
      if (!no_file) objects.push_back({entry.path().filename(), size});
    }
    return objects;
  }
  std::string read(const std::string& name, uint64_t offset, size_t size) override {
    return OpenFile(path_ / name, O_RDONLY).read(offset, size);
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
  if (path.find("://") != std::string::npos)
    throw std::runtime_error("a location is a directory or s3://bucket/prefix");
  if (create && std::filesystem::create_directories(path)) OpenFile(path + "/..", O_RDONLY).sync();
  if (!std::filesystem::is_directory(path)) throw std::runtime_error(path + " is not a directory");
  return std::make_unique<DirectoryStore>(path);
}

}  // namespace capstan::backup
