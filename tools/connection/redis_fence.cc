#include "tools/connection/redis_fence.h"

#include "tools/connection/printable.h"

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

}  // namespace

void RedisFence::check(ServerConnection& server) {
  if (server.config("min-replicas-max-lag").value_or("0") == "0")
    throw std::runtime_error("the fence needs a min-replicas-max-lag above 0");
  server.call(set_minimum(configured_minimum(server)));
}

// Scripts ignore the fence before Redis 6.0.17 and 6.2.7, and in forks of those releases. No other client sees the
// fence of this transaction, and PEXPIREAT without a valid time changes nothing.
void RedisFence::check_scripts(ServerConnection& server) {
  const std::string version = server.info("server")["redis_version"];
  if (std::atoi(version.c_str()) >= 7) return;
  const int64_t minimum = configured_minimum(server);
  std::string problem = "lets scripts write through a fence";
  try {
    server.call({"MULTI"});
    server.call(set_minimum(kFenceReplicas));
    server.call({"EVAL", "return redis.pcall('PEXPIREAT', '', 'never').err:match('NOREPLICAS')", "0"});
    server.call(set_minimum(minimum));
    if (server.call({"EXEC"}).at(1) == "NOREPLICAS") return;
  } catch (const ReplyError& error) {
    problem =
        std::string("may let scripts write through a fence, and the test of that has failed (") + error.what() + ")";
  }
  throw std::runtime_error("Redis " + version + " " + problem + ". Upgrade it, or stop its writers and omit --fence");
}

RedisFence RedisFence::raise(ServerConnection& server) {
  check(server);
  RedisFence fence(configured_minimum(server) % kFenceReplicas);
  server.call(fence.close_command());
  server.try_call({"CLIENT", "UNPAUSE"});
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

// The file has the fence if the operator has added it, or anyone has run CONFIG REWRITE, as release 0.5 did.
void RedisFence::lift(ServerConnection& server) const {
  server.call(open_command());
  const std::string file = server.info("server")["config_file"];
  if (file.empty()) return;
  print_warning("if " + file + " on " + server.socket().address() + " has `" + directive() + "`, change that to " +
                std::to_string(earlier_minimum_) + ", or a restart brings the fence back");
}

bool RedisFence::lift_if_found(const ConnectionOptions& options) {
  ServerConnection server(options);
  const int64_t minimum = configured_minimum(server);
  if (minimum >= kFenceReplicas) RedisFence(minimum % kFenceReplicas).lift(server);
  return minimum >= kFenceReplicas;
}

std::string RedisFence::lift_advice() const {
  return std::string("CONFIG SET ") + kMinimumDirective + " " + std::to_string(earlier_minimum_);
}

std::string RedisFence::directive() const { return std::string(kMinimumDirective) + " " + close_command().back(); }

}  // namespace capstan::tools
