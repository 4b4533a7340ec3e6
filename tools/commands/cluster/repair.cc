// capstan-admin repair: CAPSTAN REPAIR, one shard at a time.
#include <chrono>
#include <thread>

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

struct RepairArguments {
  std::vector<int> shards;
  bool force = false;
};

// TRYAGAIN is usually a change of leader. If it persists, it becomes the shard's result.
Json repair_shard(ServerConnection& server, int shard, bool force, int patience_s) {
  std::vector<std::string> command{"CAPSTAN", "REPAIR", std::to_string(shard)};
  if (force) command.emplace_back("FORCE");
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(patience_s);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    try {
      Json result = {{"shard", shard}};
      result.update(to_object(server.call(command)));
      result.erase("shards");
      return result;
    } catch (const ReplyError& error) {
      if (!error.is_transient()) throw;
      if (std::chrono::steady_clock::now() >= deadline) return {{"shard", shard}, {"error", error.what()}};
    }
  }
}

std::vector<int> current_shards(ServerConnection& server) {
  std::vector<int> shards;
  for (const Json& shard : server.call_for_rows({"CAPSTAN", "SHARDS"})) shards.push_back(shard.at("id"));
  return shards;
}

Report repair(const GlobalOptions& options, const RepairArguments& arguments) {
  ServerConnection server(options.server);
  std::vector<int> shards = arguments.shards.empty() ? current_shards(server) : arguments.shards;
  server.set_timeout(0);  // the duration depends on the data
  ProgressBar bar(!options.json);
  Json results = Json::array();
  bool complete = true;
  while (!shards.empty()) {
    const int shard = shards.front();
    bar.show(static_cast<double>(results.size()) / static_cast<double>(results.size() + shards.size()),
             "shard " + std::to_string(shard));
    const Json result = repair_shard(server, shard, arguments.force, options.server.timeout_s);
    complete &=
        !result.contains("error") && result.at("unavailable-replicas") == 0 && result.at("unresolved-buckets") == 0;
    results.push_back(result);
    shards.erase(shards.begin());
    if (!arguments.shards.empty()) continue;
    // Shards may have been split or merged meanwhile. A new one has the highest id.
    shards = current_shards(server);
    std::erase_if(shards, [shard](int id) { return id <= shard; });
  }
  bar.show(1, "done");
  return {complete,
          {{"shards", results}},
          table(results, {"shard", "compared-replicas", "unavailable-replicas", "repaired-keys", "skipped-keys",
                          "unresolved-buckets", "error"}) +
              (complete ? "The repair is complete.\n" : "The repair is incomplete.\n")};
}

}  // namespace

Action define_repair(CLI::App& command) {
  const auto arguments = std::make_shared<RepairArguments>();
  command.add_option("shards", arguments->shards, "Shard numbers; by default all");
  command.add_flag("--force", arguments->force, "Without a majority, let the most common content win");
  return [arguments](const GlobalOptions& options) { return repair(options, *arguments); };
}

}  // namespace capstan::tools
