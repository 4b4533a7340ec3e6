#include "tools/connection/server_connection.h"

#include <mutex>
#include <set>
#include <sstream>

#include "base/ids.h"
#include "base/number_text.h"
#include "cluster/net/address.h"

namespace capstan::tools {
namespace {

Json reply_to_json(const resp::Reply& reply, int depth = 0) {
  constexpr int kMaxDepth = 16;
  if (depth > kMaxDepth) throw ConnectionError("a reply is nested too deeply");
  if (reply.is_null) return nullptr;
  if (reply.type == ':') return std::stoll(std::string(reply.text));
  if (reply.type != '*' && reply.type != '%') return std::string(reply.text);
  Json elements = Json::array();
  for (const resp::Reply& item : resp::array_items(reply)) elements.push_back(reply_to_json(item, depth + 1));
  return elements;
}

// Redis and Valkey have no capstan_version.
void require_supported_release(const std::map<std::string, std::string>& info, const std::string& address) {
  constexpr int64_t kOldestMinor = 8;
  const auto field = info.find("capstan_version");
  if (field == info.end() || !field->second.starts_with("0.")) return;
  const std::string& version = field->second;
  if (parse_integer(version.substr(2, version.find('.', 2) - 2)).value_or(kOldestMinor) >= kOldestMinor) return;
  const std::string release = version == "0.1.0" ? "0.1, 0.2 or 0.3" : version;  // all three report 0.1.0
  throw std::runtime_error(address + " runs Capstan " + release +
                           ", and this capstan-admin needs 0.8 or later. Use that release's own capstan-admin, or "
                           "upgrade the server");
}

// The fields of INFO replication that describe replicas other than tools, each as ",ip=…,port=…,".
std::vector<std::string> replica_lines(const std::map<std::string, std::string>& info) {
  std::vector<std::string> lines;
  for (const auto& [name, line] : info) {
    if (name.starts_with("slave") && line.contains(",offset=") && !line.contains(kToolReplica))
      lines.push_back(',' + line + ',');
  }
  return lines;
}

std::string replica_field(const std::string& line, const std::string& name) {
  const size_t at = line.find(',' + name + '=');
  if (at == std::string::npos) throw std::runtime_error("INFO replication lists a replica without its " + name);
  const size_t start = at + name.size() + 2;
  return line.substr(start, line.find(',', start) - start);
}

}  // namespace

ServerConnection::ServerConnection(const ConnectionOptions& options) : socket_(options) {
  if (!options.user.empty()) {
    call({"AUTH", options.user, options.password});
  } else if (!options.password.empty()) {
    call({"AUTH", options.password});
  }
  if (options.checks_release) check_release_once();
}

// Only INFO names the release. A server that refuses INFO counts as supported.
void ServerConnection::check_release_once() {
  static std::mutex mutex;
  static std::set<std::string> checked;
  if (const std::scoped_lock lock(mutex); checked.contains(socket_.address())) return;
  try {
    info("server");
  } catch (const ReplyError& error) {
    if (error.is(ErrorKind::kUnauthenticated, ErrorKind::kTooManyClients)) throw;  // the server may have hung up
  }
  const std::scoped_lock lock(mutex);
  checked.insert(socket_.address());
}

Json ServerConnection::call(const std::vector<std::string>& command) { return std::move(call_together({command})[0]); }

std::optional<Json> ServerConnection::try_call(const std::vector<std::string>& command) try {
  return call(command);
} catch (const ReplyError& error) {
  if (!error.is_denial() && !error.is(ErrorKind::kUnsupported)) throw;
  return std::nullopt;
}

std::vector<Json> ServerConnection::call_together(const std::vector<std::vector<std::string>>& commands) {
  std::string requests;
  for (const std::vector<std::string>& command : commands) {
    append_array_header(requests, command.size());
    for (const std::string& argument : command) append_bulk(requests, argument);
  }
  socket_.send(requests);
  std::vector<Json> replies;
  std::optional<std::string> error;
  while (replies.size() < commands.size()) {
    const resp::Reply reply = socket_.read_reply();
    if (reply.is_error() && !error) error = reply.text;
    replies.push_back(reply_to_json(reply));
  }
  if (!error) return replies;
  // Source and target have separate credentials.
  const bool names_server = kind_of_error(*error) == ErrorKind::kUnauthenticated;
  throw ReplyError(names_server ? *error + " (" + socket_.address() + ")" : *error);
}

Json ServerConnection::call_for_rows(const std::vector<std::string>& command) {
  Json rows = call(command);
  for (Json& row : rows) row = to_object(row);
  return rows;
}

std::map<std::string, std::string> ServerConnection::info(const std::string& section) {
  std::map<std::string, std::string> fields;
  std::istringstream lines(call({"INFO", section}).get<std::string>());
  for (std::string line; std::getline(lines >> std::ws, line, '\r');) {
    if (const size_t colon = line.find(':'); colon != std::string::npos) {
      fields[line.substr(0, colon)] = line.substr(colon + 1);
    }
  }
  require_supported_release(fields, socket_.address());
  return fields;
}

std::optional<std::string> ServerConnection::config(const std::string& directive) {
  const Json pair = call({"CONFIG", "GET", directive});
  return pair.empty() ? std::nullopt : std::optional(pair.at(1).get<std::string>());
}

uint64_t ServerConnection::count_keys() {
  uint64_t keys = 0;
  for (int database = kUserDatabases - 1; database >= 0; --database) {  // ends in database 0
    call({"SELECT", std::to_string(database)});
    keys += call({"DBSIZE"}).get<uint64_t>();
  }
  return keys;
}

uint64_t ServerConnection::count_stored_keys() {
  uint64_t keys = 0;
  for (const auto& [database, counts] : info("keyspace")) keys += std::stoull(counts.substr(counts.find('=') + 1));
  return keys;
}

std::vector<int64_t> replica_offsets_in(const std::map<std::string, std::string>& info) {
  std::vector<int64_t> offsets;
  for (const std::string& line : replica_lines(info))
    offsets.push_back(line.contains(",state=online,") ? std::stoll(replica_field(line, "offset")) : -1);
  return offsets;
}

std::vector<std::string> replica_addresses_in(const std::map<std::string, std::string>& info) {
  std::vector<std::string> addresses;
  for (const std::string& line : replica_lines(info)) {
    const auto port = static_cast<uint16_t>(std::stoi(replica_field(line, "port")));
    addresses.push_back(cluster::host_and_port(replica_field(line, "ip"), port));
  }
  return addresses;
}

Json to_object(const Json& pairs) {
  Json object = Json::object();
  for (size_t i = 0; i + 1 < pairs.size(); i += 2) object[pairs.at(i).get<std::string>()] = pairs.at(i + 1);
  return object;
}

}  // namespace capstan::tools
