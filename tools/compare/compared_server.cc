#include "tools/compare/compared_server.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <thread>

#include "base/clock.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/number_text.h"
#include "tools/connection/same_cluster.h"

namespace capstan::tools::compare {
namespace {

bool concerns_all_keys(const ReplyError& error) {
  return error.is_denial() ||
         error.is(ErrorKind::kUnauthenticated, ErrorKind::kLoading, ErrorKind::kRedirected, ErrorKind::kUnsupported);
}

}  // namespace

std::string_view Reply::field(std::string_view name) const {
  for (size_t i = 0; i + 1 < items.size(); i += 2) {
    if (items[i].text == name) return items[i + 1].text;
  }
  return {};
}

ComparedServer::ComparedServer(const ConnectionOptions& options) try
    : connection_(options), timeout_ms_(int64_t{options.timeout_s} * 1000) {
  std::map<std::string, std::string> info = connection_.info("default");
  is_capstan_ = info.contains("capstan_version");
  if (const std::string& version = info["redis_version"]; !version.empty() && std::atoi(version.c_str()) < 7)
    throw std::runtime_error(options.address() + " is Redis " + version + ", and compare needs 7.0 or later");
  is_cluster_node_ = !is_capstan_ && info["cluster_enabled"] == "1";
  run_id_ = info["run_id"];
  // A Capstan node's INFO counts only the keys that the node stores.
  for (int64_t database = 0; is_capstan_ && database < kUserDatabases; ++database) databases_.push_back(database);
  for (const auto& [name, counts] : info) {
    const std::optional<int64_t> database = name.starts_with("db") ? parse_integer(name.substr(2)) : std::nullopt;
    if (database && !is_capstan_) databases_.push_back(*database);
  }
  if (is_capstan_ && info["on_redirect_port"] == "1")
    throw std::runtime_error(options.address() + " is a redirect port, which lists only some keys; use the plain port");
  if (is_capstan_) {
    connection_.call({"CONSISTENCY", "STRONG", "TIMEOUT", std::to_string(timeout_ms_ / 2)});
    error_of({"CONSISTENCY", "LITERAL"});  // release 0.8 refuses it, and does not need it
    cluster_ = cluster_identity(options);
  }
  error_of({"CLIENT", "NO-TOUCH", "ON"});  // keeps the order of eviction, where the server and the ACL allow it
  const std::optional<ReplyError> error = error_of({"HPEXPIRETIME"});
  has_field_ttls_ = !error || !error->is(ErrorKind::kUnsupported);
} catch (const ReplyError& error) {
  if (error.is(ErrorKind::kUnauthenticated)) throw;  // it names the server already
  throw ReplyError(options.address() + ": " + error.what(), error.kind);
}

std::optional<ReplyError> ComparedServer::error_of(const std::vector<std::string>& command) try {
  connection_.call(command);
  return std::nullopt;
} catch (const ReplyError& error) {
  return error;
}

void ComparedServer::fail(const ReplyError& error) {
  throw ReplyError(connection_.socket().address() + ": " + error.what(), error.kind);
}

// A database with keys that cannot be selected would otherwise count as empty.
bool ComparedServer::select(int64_t database) {
  if (database == selected_) return true;
  const std::optional<ReplyError> error = error_of({"SELECT", std::to_string(database)});
  if (!error) {
    selected_ = database;
  } else if (!error->is(ErrorKind::kInvalid, ErrorKind::kUnsupported) || std::ranges::contains(databases_, database)) {
    fail(*error);
  }
  return !error;
}

Json ComparedServer::call(const std::vector<std::string>& command) {
  for (const int64_t deadline_ms = monotonic_ms() + timeout_ms_;;) {
    try {
      return connection_.call(command);
    } catch (const ReplyError& error) {
      if (!error.is_transient() || concerns_all_keys(error) || monotonic_ms() >= deadline_ms) fail(error);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
}

Reply ComparedServer::read(Digest digest, int depth) {
  constexpr int kMaxDepth = 8;
  constexpr int64_t kLongestUndigested = 1024;
  RespSocket& socket = connection_.socket();
  std::string line = socket.read_line();
  received_bytes_ += line.size();
  const char type = line[0];
  line.erase(0, 1);
  Reply reply;
  reply.is_error = type == '-';
  if (reply.is_error && concerns_all_keys(ReplyError(line))) fail(ReplyError(line));
  if (reply.is_error || type == '+' || type == ':') {
    reply.text = std::move(line);
    return reply;
  }
  const std::optional<int64_t> size = parse_integer(line);
  if (!size || (type != '$' && type != '*') || depth > kMaxDepth)
    throw ConnectionError(socket.address() + ": protocol error");
  reply.is_null = *size < 0;
  if (type == '$' && !reply.is_null) {
    const bool is_digested = digest != Digest::kNone && *size > kLongestUndigested;
    reply.text = is_digested ? read_digest(*size) : std::string(read_bytes(*size));
    read_bytes(2);
  }
  for (int64_t i = 0; type == '*' && i < *size; ++i)
    reply.items.push_back(read(digest == Digest::kValuesOfPairs && i % 2 == 0 ? Digest::kNone : digest, depth + 1));
  return reply;
}

// The view is valid until the next read.
std::string_view ComparedServer::read_bytes(size_t size) {
  RespSocket& socket = connection_.socket();
  while (socket.input().size() < size) socket.receive();
  const std::string_view bytes = socket.input().substr(0, size);
  socket.consume(size);
  received_bytes_ += size;
  return bytes;
}

std::string ComparedServer::read_digest(size_t size) {
  constexpr size_t kBlockBytes = 64 << 10;
  uint64_t hash = 0;
  for (size_t done = 0; done < size; done += kBlockBytes)
    hash = hash64(read_bytes(std::min(kBlockBytes, size - done)), hash);
  return absl::StrCat("(", size, " bytes, hash ", absl::Hex(hash), ")");
}

}  // namespace capstan::tools::compare
