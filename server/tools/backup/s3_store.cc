#include <pugixml.hpp>
#include <sstream>
#include <stdexcept>

#include "server/tools/backup/s3_client.h"

namespace capstan::backup {
namespace {

pugi::xml_node parse_s3_result(const S3Client::Response& response, const char* root, pugi::xml_document& document) {
  if (!document.load_buffer(response.body.data(), response.body.size()) || document.child(root).empty())
    throw std::runtime_error(std::string("the S3 endpoint did not answer with a valid ") + root);
  return document.child(root);
}

// A small object is one PUT, and a larger one a multipart upload.
class S3Writer final : public ObjectWriter {
 public:
  S3Writer(S3Client& client, std::string key) : client_(client), key_(std::move(key)) {}
  ~S3Writer() override {
    try {
      if (!upload_.empty()) client_.send({"DELETE", key_, {{"uploadId", upload_}}});
    } catch (const std::exception&) {
      // The caller reports the error that ended the upload.
    }
  }

  void append(std::string_view bytes) override {
    buffer_ += bytes;
    // Parts grow, because an object has at most 10,000.
    constexpr size_t kPartStep = 6 << 20;
    if (buffer_.size() >= kPartStep * (1 + etags_.size() / 1000)) upload_part();
  }

  void commit() override {
    if (upload_.empty()) {
      client_.send({"PUT", key_, {}, buffer_});
      return;
    }
    if (!buffer_.empty()) upload_part();
    pugi::xml_document result;
    parse_s3_result(client_.send({"POST", key_, {{"uploadId", upload_}}, part_list()}), "CompleteMultipartUploadResult",
                    result);
    upload_.clear();
  }

 private:
  void upload_part() {
    if (upload_.empty()) {
      pugi::xml_document result;
      upload_ =
          parse_s3_result(client_.send({"POST", key_, {{"uploads", ""}}}), "InitiateMultipartUploadResult", result)
              .child_value("UploadId");
      if (upload_.empty()) throw std::runtime_error("the S3 endpoint gave no upload ID");
    }
    const std::string number = std::to_string(etags_.size() + 1);
    etags_.push_back(client_.send({"PUT", key_, {{"partNumber", number}, {"uploadId", upload_}}, buffer_}).etag);
    buffer_.clear();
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
  std::string buffer_;
  std::string upload_;
  std::vector<std::string> etags_;
};

class S3Store final : public ObjectStore {
 public:
  S3Store(const Location& location, const std::string& bucket, std::string prefix)
      : client_(location, bucket), prefix_(std::move(prefix)) {}

  std::vector<StoredObject> list() override {
    std::vector<StoredObject> objects;
    S3Client::Request request{"GET", "", {{"delimiter", "/"}, {"list-type", "2"}, {"prefix", prefix_}}};
    while (true) {
      pugi::xml_document document;
      const pugi::xml_node page = parse_s3_result(client_.send(request), "ListBucketResult", document);
      for (const pugi::xml_node entry : page.children("Contents")) {
        if (const std::string key = entry.child_value("Key"); key.starts_with(prefix_))
          objects.push_back({key.substr(prefix_.size()), entry.child("Size").text().as_ullong()});
      }
      if (!page.child("IsTruncated").text().as_bool()) return objects;
      const std::string token = page.child_value("NextContinuationToken");
      if (token.empty() || std::exchange(request.query["continuation-token"], token) == token)
        throw std::runtime_error("the S3 listing does not advance");
    }
  }

  std::string read(const std::string& name, uint64_t offset, size_t size) override {
    const std::string range = std::to_string(offset) + "-" + std::to_string(offset + size - 1);
    std::string bytes = client_.send({"GET", prefix_ + name, {}, {}, range}).body;
    if (bytes.size() != size) throw std::runtime_error("the S3 endpoint returned a wrong range of " + name);
    return bytes;
  }

  std::unique_ptr<ObjectWriter> create(const std::string& name) override {
    return std::make_unique<S3Writer>(client_, prefix_ + name);
  }
  void remove(const std::string& name) override { client_.send({"DELETE", prefix_ + name}); }

 private:
  S3Client client_;
  const std::string prefix_;
};

}  // namespace

std::unique_ptr<ObjectStore> open_s3(const Location& location) {
  std::string path = location.path.substr(std::string_view("s3://").size());
  if (!path.ends_with('/')) path += '/';
  const size_t slash = path.find('/');
  return std::make_unique<S3Store>(location, path.substr(0, slash), path.substr(slash + 1));
}

}  // namespace capstan::backup
