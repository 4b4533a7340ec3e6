// A flat set of immutable files: a directory, or a prefix in an S3 bucket. Failures throw. Use it on one thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::backup {

struct StoredObject {
  std::string name;
  uint64_t size = 0;
};

// The object appears, complete and durable, at commit(). Without that, the destructor discards it.
class ObjectWriter {
 public:
  virtual ~ObjectWriter() = default;
  virtual void append(std::string_view bytes) = 0;
  virtual void commit() = 0;
};

class ObjectStore {
 public:
  virtual ~ObjectStore() = default;
  virtual std::vector<StoredObject> list() = 0;
  // Returns exactly `size` bytes, which is not 0.
  virtual std::string read(const std::string& name, uint64_t offset, size_t size) = 0;
  virtual std::unique_ptr<ObjectWriter> create(const std::string& name) = 0;
  virtual void remove(const std::string& name) = 0;
};

struct Location {
  std::string path;  // a directory, or s3://bucket/prefix
  std::string s3_endpoint;
  std::string s3_region;
};

std::unique_ptr<ObjectStore> open_directory(const std::string& path, bool create);
std::unique_ptr<ObjectStore> open_s3(const Location& location);

inline std::unique_ptr<ObjectStore> open_store(const Location& location, bool create) {
  return location.path.starts_with("s3://") ? open_s3(location) : open_directory(location.path, create);
}

}  // namespace capstan::backup
