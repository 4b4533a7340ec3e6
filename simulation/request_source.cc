#include "simulation/request_source.h"

#include "resp/reply_items.h"
#include "simulation/simulation_history.h"

namespace capstan {

std::string PlannedRequest::joined_reply(const std::map<ShardId, std::string>& replies) const {
  const std::string& verb = commands[0][0];
  if (verb == "mset") return "+OK\r\n";
  if (verb == "mget") {
    std::string joined = '*' + std::to_string(key_shards.size()) + "\r\n";
    std::map<ShardId, size_t> taken;
    for (const ShardId shard : key_shards) {
      const std::vector<resp::Reply> values = resp::array_items(resp::first_reply(replies.at(shard)));
      if (taken[shard] < values.size()) joined += values[taken[shard]++].bytes;
    }
    return joined;
  }
  int64_t sum = 0;
  for (const auto& [shard, reply] : replies) sum += std::stoll(reply.substr(1));
  return ':' + std::to_string(sum) + "\r\n";
}

RequestSource::RequestSource(Random& random, uint32_t shards, bool blocking, bool weak) : random_(random), weak_(weak) {
  for (ShardId shard = 0; shard < shards; ++shard) sources_.emplace_back(random, blocking);
}

// ---- STRONG

PlannedRequest RequestSource::strong(const SimulatedCluster& cluster, ShardId shard, uint64_t number) {
  if (cluster.shards() > 1 && random_.chance(0.25))
    return random_.chance(0.8) ? split_command(cluster, number) : cross_slot_request(cluster, shard);
  std::vector<CommandWords> commands = weak_ && random_.chance(0.3) ? on_mixed_keys(number) : sources_[shard].next();
  for (CommandWords& words : commands) words = cluster.keys(shard).localize(words);
  return {commands, {{shard, commands}}};
}

std::vector<CommandWords> RequestSource::on_mixed_keys(uint64_t number) {
  const char* const pool = SimulationHistory::kPool;
  if (random_.chance(0.3)) return {{"sadd", pool, 's' + std::to_string(number)}};
  if (random_.chance(0.3)) return {CommandWords{"smembers", pool}, CommandWords{"del", pool}};
  return {CommandWords{random_.chance(0.5) ? "incr" : "get", SimulationHistory::kCounter}};
}

// Keys may repeat, and may all happen to lie in one shard.
PlannedRequest RequestSource::split_command(const SimulatedCluster& cluster, uint64_t number) {
  constexpr const char* kVerbs[] = {"mget", "mget", "mset", "mset", "exists", "del"};
  const std::string verb = kVerbs[random_.below(std::size(kVerbs))];
  const std::vector<std::string> written_names{"r", "s"};
  const std::vector<std::string>& names = verb == "mset" || verb == "del" ? written_names : CommandSource::keys();
  PlannedRequest request{{CommandWords{verb}}};
  for (int64_t left = random_.between(2, 5); left > 0; --left) {
    const ShardId shard = request.key_shards.emplace_back(cluster.any_shard(random_));
    const std::string key = cluster.keys(shard).key(names[random_.below(names.size())]);
    CommandWords& part = request.parts.try_emplace(shard, 1, CommandWords{verb}).first->second[0];
    for (CommandWords* const words : {&request.commands[0], &part}) {
      words->push_back(key);
      if (verb == "mset") words->push_back(std::to_string(number) + '.' + std::to_string(left));
    }
  }
  return request;
}

PlannedRequest RequestSource::cross_slot_request(const SimulatedCluster& cluster, ShardId shard) {
  const auto other = static_cast<ShardId>((shard + 1 + random_.below(cluster.shards() - 1)) % cluster.shards());
  const std::string here = cluster.keys(shard).key("r");
  const std::string there = cluster.keys(other).key("s");
  const std::vector<std::vector<CommandWords>> choices{
      {CommandWords{"rename", here, there}},
      {CommandWords{"msetnx", here, "1", there, "1"}},
      {CommandWords{"sunionstore", here, here, there}},
      {CommandWords{"blpop", here, there, "0.02"}},
      {CommandWords{"set", here, "1"}, CommandWords{"set", there, "1"}},
      {CommandWords{"get", here}, CommandWords{"mset", here, "1", there, "1"}}};
  return {choices[random_.below(choices.size())]};
}

// ---- LOCAL

std::vector<CommandWords> RequestSource::local(const SimulatedCluster& cluster, uint64_t number) {
  const ShardKeys& keys = cluster.keys(cluster.any_shard(random_));
  if (cluster.shards() > 1 && random_.chance(0.05))
    return {{"del", keys.key(local_name()), cluster.keys(cluster.any_shard(random_)).key(local_name())}};
  std::vector<CommandWords> commands{keys.localize(local_command(number))};
  if (random_.chance(0.1)) commands.push_back(keys.localize(local_command(number)));
  return commands;
}

CommandWords RequestSource::local_command(uint64_t number) {
  if (random_.chance(0.1)) return {"hincrby", "hash", "field", "1"};
  if (random_.chance(0.25)) return {"incr", SimulationHistory::kCounter};
  if (random_.chance(0.33)) return {"sadd", SimulationHistory::kPool, 'm' + std::to_string(number)};
  const std::string name = local_name();
  if (random_.chance(0.1)) return {"del", name};
  return {random_.chance(0.7) ? "sadd" : "srem", name, std::to_string(random_.below(8))};
}

}  // namespace capstan
