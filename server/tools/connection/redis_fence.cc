#include "server/tools/connection/redis_fence.h"

#include "server/tools/connection/printable.h"

namespace capstan::tools {
namespace {

constexpr const char* kMinimumDirective = "min-replicas-to-write";
constexpr int64_t kFenceReplicas = 1'000'000;

std::vector<std::string> set_minimum(int64_t replicas) {
  return {"CONFIG", "SET", kMinimumDirective, std::to_string(replicas)};
}

int64_t configured_minimum(ServerConnection& server) {
  return std::stoll(server.config(kMinimumDirective).value_or("0"));
}

// Returns the error, or an empty string.
std::string rewrite_configuration(ServerConnection& server) try {
  server.call({"CONFIG", "REWRITE"});
  return {};
} catch (const ReplyError& error) {
  return error.what();
}

}  // namespace

void RedisFence::check(ServerConnection& server) {
  if (server.info("replication")["role"] != "master")
    throw std::runtime_error("it is a replica, and its primary would still take writes");
  if (server.config("min-replicas-max-lag").value_or("0") == "0")
    throw std::runtime_error("the fence needs a min-replicas-max-lag above 0");
  server.call(set_minimum(configured_minimum(server)));
}

RedisFence RedisFence::raise(ServerConnection& server) {
  check(server);
  RedisFence fence(configured_minimum(server) % kFenceReplicas);
  server.call(fence.close_command());
  server.try_call({"CLIENT", "UNPAUSE"});
  fence.restart_problem_ = rewrite_configuration(server);
  return fence;
}

std::optional<RedisFence> RedisFence::find(ServerConnection& server) {
  const std::optional<Json> pair = server.try_call({"CONFIG", "GET", kMinimumDirective});
  const int64_t minimum = pair && pair->size() == 2 ? std::stoll(pair->at(1).get<std::string>()) : 0;
  if (minimum < kFenceReplicas) return std::nullopt;
  return RedisFence(minimum % kFenceReplicas);
}

std::vector<std::string> RedisFence::open_command() const { return set_minimum(earlier_minimum_); }

std::vector<std::string> RedisFence::close_command() const { return set_minimum(kFenceReplicas + earlier_minimum_); }

Json RedisFence::call_through(ServerConnection& server, const std::vector<std::string>& command) const {
  return server.call_together({open_command(), command, close_command()}).at(1);
}

// A server without a configuration file has not stored the fence.
void RedisFence::lift(ServerConnection& server) const {
  server.call(open_command());
  const std::string problem = rewrite_configuration(server);
  if (problem.empty() || server.info("server")["config_file"].empty()) return;
  print_warning("run CONFIG REWRITE on " + server.socket().address() +
                ", or a restart may bring its fence back: " + problem);
}

std::string RedisFence::lift_advice() const {
  return std::string("CONFIG SET ") + kMinimumDirective + " " + std::to_string(earlier_minimum_) +
         (restart_problem_.empty() ? ", then CONFIG REWRITE" : "");
}

}  // namespace capstan::tools
