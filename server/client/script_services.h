// Owns a worker's ScriptEngine, and connects it to the settings, statistics, monitors and subscriptions.
#pragma once

#include "server/config/settings.h"
#include "server/scripting/script_engine.h"

namespace capstan {

class ClientHost;

class ScriptServices final : public ScriptHost {
 public:
  explicit ScriptServices(ClientHost& host);

  void configure(const Settings& settings);

  void script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) override;
  void script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) override;
  void spread_script(std::string_view source) override;
  size_t count_receivers(std::string_view channel, bool sharded) const override;

 private:
  ClientHost& host_;
  ScriptEngine engine_{*this};
};

}  // namespace capstan
