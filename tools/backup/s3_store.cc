#include <algorithm>
#include <future>
#include <pugixml.hpp>
#include <sstream>
#include <stdexcept>
#include <utility>

#include "tools/backup/interrupt.h"
#include "tools/backup/s3_client.h"

namespace capstan::backup {
namespace {

pugi::xml_node parse_s3_result(const S3Client::Response& response, const char* root, pugi::xml_document& document) {
  if (!document.load_buffer(response.body.data(), response.body.size()) || document.child(root).empty())
    throw std::runtime_error(std::string("the S3 endpoint did not answer with a valid ") + root);
  return document.child(root);
}

// The names are whole keys.
std::vector<StoredObject> list_keys(S3Client& client, const std::string& prefix) {
  std::vector<StoredObject> objects;
  S3Client::Request request{"GET", "", {{"delimiter", "/"}, {"list-type", "2"}, {"prefix", prefix}}};
  while (true) {
    pugi::xml_document document;
    const pugi::xml_node page = parse_s3_result(client.send(request), "ListBucketResult", document);
    for (const pugi::xml_node entry : page.children("Contents")) {
      if (const std::string key = entry.child_value("Key"); key.starts_with(prefix))
        objects.push_back({key, entry.child("Size").text().as_ullong()});
    }
    if (!page.child("IsTruncated").text().as_bool()) return objects;
    const std::string token = page.child_value("NextContinuationToken");
    if (token.empty() || std::exchange(request.query["continuation-token"], token) == token)
      throw std::runtime_error("the S3 listing does not advance");
  }
}

// A small object is one PUT, and a larger one a multipart upload. The writer keeps one part in memory. The parts
// follow s3_part_bytes(), unless the object ends within the first.
class S3Writer final : public ObjectWriter {
 public:
  S3Writer(S3Client& client, std::string key) : client_(client), key_(std::move(key)) {}
  ~S3Writer() override {
    try {
      if (!upload_.empty()) client_.send({"DELETE", key_, {{"uploadId", upload_}}, {}, {}, true});
    } catch (const std::exception&) {
      // The caller reports the error that ended the upload.
    }
  }

  void append(std::string_view bytes) override {
    size_ += bytes.size();
    while (!bytes.empty()) {
      const std::string_view piece = bytes.substr(0, part_bytes() - buffer_.size());
      if (buffer_.size() + piece.size() > kSmallPartBytes) buffer_.reserve(part_bytes());
      buffer_ += piece;
      bytes.remove_prefix(piece.size());
      if (buffer_.size() == part_bytes() && estimate_) estimated_bytes_ = std::exchange(estimate_, {})();
      if (buffer_.size() == part_bytes()) upload_buffer(part_bytes());
    }
  }

  void set_size_estimate(const std::function<uint64_t()>& estimate) override { estimate_ = estimate; }

  void commit() override {
    if (size_ <= kSmallPartBytes) {
      client_.send({"PUT", key_, {}, buffer_});
      return;
    }
    upload_buffer(upload_.empty() ? kSmallPartBytes : part_bytes());
    complete_upload();
    upload_.clear();
  }

 private:
  static constexpr size_t kSmallPartBytes = 6 << 20;
  static constexpr size_t kMaxParts = 10'000;

  size_t part_bytes() const { return s3_part_bytes(estimated_bytes_, etags_.size()); }

  void begin_upload() {
    pugi::xml_document result;
    upload_ = parse_s3_result(client_.send({"POST", key_, {{"uploads", ""}}}), "InitiateMultipartUploadResult", result)
                  .child_value("UploadId");
    if (upload_.empty()) throw std::runtime_error("the S3 endpoint gave no upload ID");
  }

  // A lifecycle rule may have aborted the upload during an outage, so a new one can succeed.
  S3Client::Response send_to_upload(S3Client::Request request) try {
    request.query["uploadId"] = upload_;
    return client_.send(request);
  } catch (const S3Refusal& refusal) {
    if (refusal.code == "NoSuchUpload") throw TemporaryError(refusal.what());
    throw;
  }

  void upload_buffer(size_t bytes_each) {
    if (upload_.empty()) begin_upload();
    for (size_t at = 0; at < buffer_.size(); at += bytes_each) {
      if (etags_.size() == kMaxParts) throw std::runtime_error(key_ + " outgrows the 10,000 parts of an upload");
      const std::string number = std::to_string(etags_.size() + 1);
      const std::string_view part = std::string_view(buffer_).substr(at, bytes_each);
      etags_.push_back(send_to_upload({"PUT", key_, {{"partNumber", number}}, part}).etag);
    }
    buffer_.clear();
  }

  // If the reply is lost, the repeated request finds no upload any more. The object then shows whether it succeeded.
  void complete_upload() try {
    pugi::xml_document result;
    parse_s3_result(send_to_upload({"POST", key_, {}, part_list()}), "CompleteMultipartUploadResult", result);
  } catch (const Interrupted&) {
    throw;
  } catch (const TemporaryError&) {
    if (!object_appears(6)) throw;
  } catch (const std::runtime_error&) {
    if (!object_appears(1)) throw;
  }

  // The service may still be joining the parts. No name is written twice, so the object can only be this one.
  bool object_appears(int attempts) {
    for (std::chrono::milliseconds pause(100);; pause *= 2) {
      for (const StoredObject& object : list_keys(client_, key_)) {
        if (object.name == key_ && object.size == size_) return true;
      }
      if (--attempts == 0) return false;
      interruptible_sleep(pause);
    }
  }

  std::string part_list() const {
    pugi::xml_document document;
    pugi::xml_node parts = document.append_child("CompleteMultipartUpload");
    for (size_t i = 0; i < etags_.size(); ++i) {
      pugi::xml_node part = parts.append_child("Part");
      part.append_child("PartNumber").text() = i + 1;
      part.append_child("ETag").text() = etags_[i].c_str();
    }
    std::ostringstream text;
    document.save(text, "", pugi::format_raw);
    return text.str();
  }

  S3Client& client_;
  const std::string key_;
  std::function<uint64_t()> estimate_;
  uint64_t estimated_bytes_ = 0;
  uint64_t size_ = 0;
  std::string buffer_;
  std::string upload_;
  std::vector<std::string> etags_;
};

class S3Store final : public ObjectStore {
 public:
  S3Store(const Location& location, const std::string& bucket, std::string prefix)
      : client_(location, bucket), prefix_(std::move(prefix)) {}

  std::vector<StoredObject> list(const std::string& prefix) override {
    std::vector<StoredObject> objects = list_keys(client_, prefix_ + prefix);
    for (StoredObject& object : objects) object.name.erase(0, prefix_.size());
    return objects;
  }

  ObjectReader open(const StoredObject& object) override {
    const auto ahead = std::make_shared<RangesAhead>();
    return read_in_ranges(object.size, [this, object, ahead](uint64_t offset, size_t size) {
      if (offset > 0) request_ahead(object, offset, *ahead);  // many readers need only the first range
      if (const auto requested = ahead->extract(offset)) {
        S3Client::Response response = requested.mapped().get();
        if (response.status / 100 == 2 && response.body.size() == size) return std::move(response.body);
      }
      return read(object.name, offset, size);
    });
  }

  std::unique_ptr<ObjectWriter> create(const std::string& name) override {
    return std::make_unique<S3Writer>(client_, prefix_ + name);
  }

  // Some services report a missing object, which a repeated request meets.
  void remove(const std::string& name) override try {
    client_.send({"DELETE", prefix_ + name});
  } catch (const S3Refusal& refusal) {
    if (refusal.code != "NoSuchKey") throw;
  }

 private:
  using RangesAhead = std::map<uint64_t, std::future<S3Client::Response>>;  // by offset

  S3Client::Request range_request(const std::string& name, uint64_t offset, size_t size) const {
    return {"GET", prefix_ + name, {}, {}, std::to_string(offset) + "-" + std::to_string(offset + size - 1)};
  }

  // Each range after `offset` gets one attempt on a thread of its own. Retries and errors are left to read().
  void request_ahead(const StoredObject& object, uint64_t offset, RangesAhead& ahead) {
    constexpr uint64_t kRangesInFlight = 8;
    const uint64_t end = std::min(object.size, offset + kRangesInFlight * kRangeBytes);
    for (uint64_t at = offset + kRangeBytes; at < end; at += kRangeBytes) {
      if (ahead.contains(at)) continue;
      ahead[at] = std::async(std::launch::async, &S3Client::attempt, &client_,
                             range_request(object.name, at, std::min(kRangeBytes, end - at)));
    }
  }

  std::string read(const std::string& name, uint64_t offset, size_t size) try {
    std::string bytes = client_.send(range_request(name, offset, size)).body;
    if (bytes.size() != size) throw std::runtime_error("the S3 endpoint returned a wrong range of " + name);
    return bytes;
  } catch (const S3Refusal& refusal) {
    if (refusal.code == "NoSuchKey") throw MissingFile(name);
    throw;
  }

  S3Client client_;
  const std::string prefix_;
};

}  // namespace

// An upload has at most 10,000 parts of 5 GiB, and Cloudflare R2 requires one size for all but the last. So the first
// 9,000 are equal, and hold 1.5 times the estimate. The others grow, which saves the upload on other services.
uint64_t s3_part_bytes(uint64_t estimated_bytes, size_t index) {
  constexpr uint64_t kLeastMib = 33, kMostMib = 5 << 10;
  constexpr size_t kPlannedParts = 6000, kEqualParts = 9000, kPartsPerDoubling = 200;
  const uint64_t planned_mib = std::max(kLeastMib, (estimated_bytes >> 20) / kPlannedParts + 1);
  const size_t doublings = index < kEqualParts ? 0 : (index - kEqualParts) / kPartsPerDoubling + 1;
  return std::min(planned_mib << doublings, kMostMib) << 20;
}

std::unique_ptr<ObjectStore> open_s3(const Location& location) {
  std::string path = location.path.substr(std::string_view("s3://").size());
  if (!path.ends_with('/')) path += '/';
  const size_t slash = path.find('/');
  return std::make_unique<S3Store>(location, path.substr(0, slash), path.substr(slash + 1));
}

}  // namespace capstan::backup
