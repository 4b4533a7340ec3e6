// Owns a worker's ScriptEngine, and connects it to the settings, statistics, monitors and subscriptions.
#pragma once

#include <map>
#include <memory>

#include "server/config/settings.h"
#include "server/scripting/script_engine.h"

namespace capstan {

class ClientHost;
class Connection;

class ScriptServices final : public ScriptHost {
 public:
  explicit ScriptServices(ClientHost& host);
  ~ScriptServices();

  // The client for which commands run that no connection has sent.
  static constexpr uint64_t kClient = 0;

  void configure(const Settings& settings);
  // Takes a reply to kClient.
  void deliver(uint64_t place, std::string_view reply);

  void script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) override;
  TrafficSampler* traffic_sampler() override;
  void script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) override;
  void spread_script(std::string_view source) override;
  size_t count_receivers(std::string_view channel, bool sharded) const override;
  const LevelPolicy& levels() const override;
  bool lacks_min_replicas(ShardId shard) const override;
  FutureReply run_without_client(Call& call) override;

 private:
  ClientHost& host_;
  ScriptEngine engine_{*this};
  std::unique_ptr<Connection> connection_;  // of kClient, without a socket; created on demand
  std::map<uint64_t, std::shared_ptr<std::optional<std::string>>> awaited_;  // by place
  uint64_t last_place_ = 0;
};

}  // namespace capstan
