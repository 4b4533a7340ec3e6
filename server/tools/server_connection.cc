#include "server/tools/server_connection.h"

#include <hiredis/hiredis.h>

#include <cerrno>
#include <sstream>

#include "base/ids.h"

namespace capstan::tools {
namespace {

Json reply_to_json(const redisReply& reply) {
  if (reply.type == REDIS_REPLY_NIL) return nullptr;
  if (reply.type == REDIS_REPLY_INTEGER) return reply.integer;
  if (reply.type != REDIS_REPLY_ARRAY) return std::string(reply.str, reply.len);
  Json elements = Json::array();
  for (size_t i = 0; i < reply.elements; ++i) elements.push_back(reply_to_json(*reply.element[i]));
  return elements;
}

}  // namespace

std::string ConnectionOptions::address() const {
  return (host.find(':') == std::string::npos ? host : "[" + host + "]") + ":" + std::to_string(port);
}

ConnectionOptions ConnectionOptions::at(const std::string& other) const {
  const size_t colon = other.rfind(':');
  ConnectionOptions options = *this;
  options.host = other.starts_with('[') ? other.substr(1, colon - 2) : other.substr(0, colon);
  options.port = std::stoi(other.substr(colon + 1));
  return options;
}

ServerConnection::ServerConnection(const ConnectionOptions& options)
    : address_(options.address()),
      context_(redisConnectWithTimeout(options.host.c_str(), options.port, {options.timeout_s, 0}), &redisFree) {
  if (context_ == nullptr) throw std::bad_alloc();
  if (context_->err != 0) throw ConnectionError("cannot connect to " + address_ + ": " + context_->errstr);
  redisEnableKeepAlive(context_.get());
  set_timeout(options.timeout_s);
  if (!options.user.empty()) {
    call({"AUTH", options.user, options.password});
  } else if (!options.password.empty()) {
    call({"AUTH", options.password});
  }
}

void ServerConnection::set_timeout(int seconds) { redisSetTimeout(context_.get(), {seconds, 0}); }

Json ServerConnection::call(const std::vector<std::string>& command) {
  std::vector<const char*> arguments;
  std::vector<size_t> lengths;
  for (const std::string& argument : command) {
    arguments.push_back(argument.data());
    lengths.push_back(argument.size());
  }
  const std::unique_ptr<void, void (*)(void*)> owned(
      redisCommandArgv(context_.get(), static_cast<int>(command.size()), arguments.data(), lengths.data()),
      &freeReplyObject);
  if (owned == nullptr) {
    const bool timed_out = context_->err == REDIS_ERR_IO && errno == EAGAIN;
    throw ConnectionError(address_ + ": " + (timed_out ? "no reply in time" : context_->errstr));
  }
  const auto& reply = *static_cast<const redisReply*>(owned.get());
  if (reply.type != REDIS_REPLY_ERROR) return reply_to_json(reply);
  const std::string error(reply.str, reply.len);
  // Source and target have separate credentials.
  throw ReplyError(error.starts_with("NOAUTH") || error.starts_with("WRONGPASS") ? error + " (" + address_ + ")"
                                                                                 : error);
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
  return fields;
}

uint64_t ServerConnection::count_keys() {
  uint64_t keys = 0;
  for (int database = kUserDatabases - 1; database >= 0; --database) {  // ends in database 0
    call({"SELECT", std::to_string(database)});
    keys += call({"DBSIZE"}).get<uint64_t>();
  }
  return keys;
}

int ServerConnection::descriptor() const { return context_->fd; }

Json to_object(const Json& pairs) {
  Json object = Json::object();
  for (size_t i = 0; i + 1 < pairs.size(); i += 2) object[pairs.at(i).get<std::string>()] = pairs.at(i + 1);
  return object;
}

}  // namespace capstan::tools
