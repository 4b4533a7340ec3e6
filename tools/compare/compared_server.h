// One of the two servers of a comparison: Capstan, Redis or Valkey. Only ordinary read commands are sent to it.
#pragma once

#include "base/ids.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools::compare {

// The long strings of a reply that are replaced with a digest while they arrive, so that they need no memory.
enum class Digest : uint8_t { kNone, kAll, kValuesOfPairs };

struct Reply {
  std::string text;
  std::vector<Reply> items;
  bool is_null = false;
  bool is_error = false;

  // Returns the text that follows `name` in a map, or an empty one.
  std::string_view field(std::string_view name) const;
};

class ComparedServer {
 public:
  explicit ComparedServer(const ConnectionOptions& options);

  bool is_capstan() const { return is_capstan_; }
  bool is_cluster_node() const { return is_cluster_node_; }
  // Whether both are one server, or nodes of one Capstan cluster.
  bool is_same_as(const ComparedServer& other) const {
    return (!run_id_.empty() && run_id_ == other.run_id_) || (cluster_ && cluster_ == other.cluster_);
  }
  // The databases that may have keys.
  const std::vector<int64_t>& databases() const { return databases_; }
  uint64_t received_bytes() const { return received_bytes_; }

  // Returns false if the server has no such database.
  bool select(int64_t database);
  // Whether the server has HPEXPIRETIME.
  bool has_field_ttls() const { return has_field_ttls_; }
  // Repeats the command while a shard changes its leader. Throws for other errors.
  Json call(const std::vector<std::string>& command);

  void send(std::string_view requests) { connection_.socket().send(requests); }
  // Throws for errors that concern more than one key, such as NOPERM.
  Reply read(Digest digest, int depth = 0);

 private:
  std::optional<ReplyError> error_of(const std::vector<std::string>& command);
  [[noreturn]] void fail(const ReplyError& error);
  std::string_view read_bytes(size_t size);
  std::string read_digest(size_t size);

  ServerConnection connection_;
  const int64_t timeout_ms_;
  bool is_capstan_ = false;
  bool is_cluster_node_ = false;
  bool has_field_ttls_ = false;
  std::string run_id_;
  std::optional<LogId> cluster_;
  std::vector<int64_t> databases_;
  int64_t selected_ = 0;
  uint64_t received_bytes_ = 0;
};

}  // namespace capstan::tools::compare
