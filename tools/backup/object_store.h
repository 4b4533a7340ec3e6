// A flat set of immutable files: a directory, or a prefix in an S3 bucket. Failures throw. Use it on one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace capstan::backup {

// A failure that waiting may cure, such as an outage or a full disk.
struct TemporaryError : std::runtime_error {
  using runtime_error::runtime_error;
};

struct DamagedFile : std::runtime_error {
  DamagedFile(const std::string& name, const std::string& fault) : runtime_error(name + " is damaged: " + fault) {}
};

// Also thrown for a file that another process has pruned since it was listed.
struct MissingFile : DamagedFile {
  explicit MissingFile(const std::string& name) : DamagedFile(name, "it is missing") {}
};

// The file may be intact, but the given keys do not open it.
struct KeyError : std::runtime_error {
  using runtime_error::runtime_error;
};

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
  // A writer may call `estimate` once, during append(), to plan for a large object. 0 stands for an unknown size.
  virtual void set_size_estimate(const std::function<uint64_t()>& /*estimate*/) {}
};

// Returns the next piece of an object's content, and at its end an empty one.
using ObjectReader = std::function<std::string()>;

// Takes any number of bytes at a time from a reader.
class ByteReader {
 public:
  explicit ByteReader(ObjectReader reader) : reader_(std::move(reader)) {}

  // Returns fewer bytes only at the end.
  std::string take(size_t size);
  bool at_end();
  uint64_t offset() const { return offset_; }

 private:
  ObjectReader reader_;
  std::string piece_;
  size_t used_ = 0;  // of piece_
  uint64_t offset_ = 0;
};

class ObjectStore {
 public:
  virtual ~ObjectStore() = default;
  // The objects whose names begin with the prefix, in any order.
  virtual std::vector<StoredObject> list(const std::string& prefix) = 0;
  virtual ObjectReader open(const StoredObject& object) = 0;
  virtual std::unique_ptr<ObjectWriter> create(const std::string& name) = 0;
  // The object need not exist.
  virtual void remove(const std::string& name) = 0;
  // Whether new objects are encrypted.
  virtual bool encrypts() const { return false; }
  // As open(), but refuses an unencrypted object, which anyone with access to the location could have written.
  virtual ObjectReader open_encrypted(const StoredObject& object) {
    throw DamagedFile(object.name, "it is not encrypted");
  }

  void put(const std::string& name, std::string_view bytes);
};

// For a file that does no harm if it stays. The credentials may not allow deleting.
void try_remove(ObjectStore& store, const std::string& name) noexcept;

constexpr uint64_t kRangeBytes = 4 << 20;
// A reader of `size` bytes, in ranges of kRangeBytes. `read` returns exactly the range that it is asked for, which is
// never empty.
ObjectReader read_in_ranges(uint64_t size, std::function<std::string(uint64_t offset, size_t size)> read);

struct Location {
  std::string path;  // a directory, or s3://bucket/prefix
  std::string s3_endpoint;
  std::string s3_region;
  std::string key_file;
  // Asked when an S3 request has used up its attempts, and after each further one. True: keep trying.
  std::function<bool(const std::string& error, bool first)> outlasts_outage;
};

// The size of the part with this index, from 0, in a multipart upload.
uint64_t s3_part_bytes(uint64_t estimated_bytes, size_t index);

std::unique_ptr<ObjectStore> open_directory(const std::string& path, bool create);
std::unique_ptr<ObjectStore> open_s3(const Location& location);
// One of the above, behind the encryption that the location's key file asks for.
std::unique_ptr<ObjectStore> open_store(const Location& location, bool create);

}  // namespace capstan::backup
