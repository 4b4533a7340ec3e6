#include "tools/import/rdb_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstring>

#include "base/number_text.h"
#include "tools/import/gzip_source.h"

namespace capstan::tools {
namespace {

// A snapshot comes either with its size, or between two copies of a mark. Nothing follows the second mark until the
// replica acknowledges.
class SnapshotFraming {
 public:
  explicit SnapshotFraming(RespSocket& socket) : socket_(socket) {
    const std::string line = socket.read_line();
    if (line.starts_with("$EOF:")) mark_ = line.substr(5);
    if (line.starts_with('$')) left_ = std::max<int64_t>(parse_integer(line.substr(1)).value_or(0), 0);
    if (mark_.size() == rdb::kEndMarkBytes) left_ = UINT64_MAX;
    if (left_ == 0) throw std::runtime_error("the server sent no snapshot: " + line);
  }

  std::string_view next() {
    if (left_ == 0) return {};
    const auto has_end = [this] { return !mark_.empty() && socket_.input().ends_with(mark_); };
    try {
      while (socket_.input().size() <= mark_.size() && !has_end()) socket_.receive();
    } catch (const ConnectionError&) {
      if (!socket_.input().ends_with("\r\n")) throw;
      mark_.clear();  // the bytes that were held back may be the end of an error reply
    }
    const bool ends = has_end();
    const std::string_view block = socket_.input().substr(0, std::min(left_, socket_.input().size() - mark_.size()));
    socket_.consume(block.size() + (ends ? mark_.size() : 0));
    left_ = ends ? 0 : left_ - block.size();
    return block;
  }

 private:
  RespSocket& socket_;
  std::string mark_;
  uint64_t left_ = 0;
};

std::string directory_of(const std::string& path) { return path.substr(0, path.rfind('/') + 1) + "."; }

}  // namespace

RdbFile::RdbFile(int descriptor, const char* mode, std::string path)
    : file_(descriptor < 0 ? nullptr : fdopen(descriptor, mode), std::fclose), path_(std::move(path)) {
  check(file_ != nullptr, "open");
}

void RdbFile::check(bool ok, const char* action) const {
  if (!ok) throw std::runtime_error(std::string("cannot ") + action + " " + path_ + ": " + std::strerror(errno));
}

RdbFile RdbFile::open(const std::string& path) {
  RdbFile file{::open(path.c_str(), O_RDONLY | O_NONBLOCK), "r", path};  // a FIFO would wait for a writer
  struct stat status {};
  file.check(fstat(fileno(file.file_.get()), &status) == 0, "examine");
  if (!S_ISREG(status.st_mode))
    throw std::runtime_error(path + " is not a regular file, and the import has to read it more than once");
  file.opened_revision_ = file.revision();
  return file;
}

RdbFile RdbFile::create(const std::string& path) {
  unlink(path.c_str());
  return {::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL, 0600), "w+", path};
}

RdbFile RdbFile::temporary(const std::string& path) {
  const int descriptor = ::open(directory_of(path).c_str(), O_RDWR | O_TMPFILE, 0600);
  if (descriptor < 0) return create(path + ".partial");
  RdbFile file{descriptor, "w+", path + ".partial"};
  file.unnamed_ = true;
  return file;
}

RdbFile::Revision RdbFile::revision() const {
  struct stat status {};
  check(fstat(fileno(file_.get()), &status) == 0, "examine");
  return {status.st_size, status.st_mtim.tv_sec, status.st_mtim.tv_nsec};
}

uint64_t RdbFile::size() const { return static_cast<uint64_t>(std::get<0>(revision())); }

void RdbFile::require_unchanged() const {
  if (opened_revision_ && opened_revision_ != revision())
    throw std::runtime_error(path_ + " has changed during the import");
}

rdb::Input::Source RdbFile::reader(std::function<void(double)> progress) {
  require_unchanged();
  check(std::fseek(file_.get(), 0, SEEK_SET) == 0, "rewind");
  std::string magic(kGzipMagic.size(), '\0');
  check(pread(fileno(file_.get()), magic.data(), magic.size(), 0) >= 0, "read");
  const auto total = static_cast<double>(std::max<uint64_t>(size(), 1));
  rdb::Input::Source stored = [this, total, report = std::move(progress),
                               block = std::string(64 << 10, '\0')]() mutable {
    report(static_cast<double>(std::ftell(file_.get())) / total);
    const size_t count = std::fread(block.data(), 1, block.size(), file_.get());
    check(std::ferror(file_.get()) == 0, "read");
    require_unchanged();
    return std::string_view(block.data(), count);
  };
  return magic == kGzipMagic ? gzip_source(std::move(stored)) : std::move(stored);
}

rdb::Input::Source RdbFile::downloader(RespSocket& socket, std::function<void()> progress) {
  return [this, report = std::move(progress), framing = SnapshotFraming(socket)]() mutable {
    report();
    const std::string_view block = framing.next();
    check(block.empty() ? std::fflush(file_.get()) == 0 : std::fwrite(block.data(), block.size(), 1, file_.get()) == 1,
          "write");
    return block;
  };
}

void RdbFile::publish(const std::string& path) {
  check(std::fflush(file_.get()) == 0 && fsync(fileno(file_.get())) == 0, "write");
  if (unnamed_) {
    const std::string self = "/proc/self/fd/" + std::to_string(fileno(file_.get()));
    unlink(path_.c_str());
    check(linkat(AT_FDCWD, self.c_str(), AT_FDCWD, path_.c_str(), AT_SYMLINK_FOLLOW) == 0, "create");
  }
  check(std::rename(path_.c_str(), path.c_str()) == 0, "rename");
  const int directory = ::open(directory_of(path).c_str(), O_RDONLY | O_CLOEXEC);
  const bool synced = directory >= 0 && fsync(directory) == 0;
  if (directory >= 0) close(directory);
  check(synced, "sync the directory of");
}

void survey_rdb(rdb::Input::Source source, uint64_t max_string_bytes, RdbSurvey& survey) {
  rdb::Input in(std::move(source), max_string_bytes);
  in.allow_long_documents();
  rdb::read_file(in, survey);
}

}  // namespace capstan::tools
