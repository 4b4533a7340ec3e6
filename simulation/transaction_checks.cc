#include "simulation/transaction_checks.h"

#include <algorithm>
#include <set>

#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/transactions/participant.h"
#include "simulation/list_append_check.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

using transaction_keys::is_kind;

int64_t sum_of(const std::vector<std::string>& numbers) {
  int64_t sum = 0;
  for (const std::string& number : numbers) sum += std::stoll(number);
  return sum;
}

std::vector<std::string> all_of_kind(const FinalValues& final_values, const char* kind) {
  std::vector<std::string> all;
  for (const auto& [key, values] : final_values) {
    if (is_kind(key, kind)) all.insert(all.end(), values.begin(), values.end());
  }
  return all;
}

std::string check_balances(const std::vector<std::string>& balances) {
  const int64_t total = sum_of(balances);
  const int64_t wanted = transaction_keys::kFirstBalance * std::ssize(balances);
  return total == wanted ? "" : "the bank's total is " + std::to_string(total) + ", not " + std::to_string(wanted);
}

std::string check_coins(const std::vector<std::string>& coins, uint32_t shards) {
  const size_t distinct = std::set(coins.begin(), coins.end()).size();
  if (distinct == coins.size() && distinct == shards * transaction_keys::kCoinsPerShard) return {};
  return "the purses hold " + std::to_string(coins.size()) + " coins, " + std::to_string(distinct) + " distinct";
}

std::string check_claim(const ObservedTransaction& transaction, size_t command, const FinalValues& final_values) {
  const CommandWords& words = transaction.commands[command];
  const std::vector<std::string>& first = final_values.at(words[1]);
  const std::vector<std::string>& second = final_values.at(words[3]);
  const bool has_first = first == std::vector{words[2]};
  if (has_first != (second == std::vector{words[4]})) return "MSETNX has set one of its keys";
  if (transaction.fate == ObservedTransaction::Fate::kUnknown) return {};
  const bool committed = transaction.fate == ObservedTransaction::Fate::kCommitted;
  if (has_first != (committed && transaction.replies[command] == ":1\r\n")) return "MSETNX did not do what it replied";
  return committed && first.empty() && second.empty() ? "MSETNX has refused keys that are free" : "";
}

std::string check_replies_of(const ObservedTransaction& transaction, const FinalValues& final_values, uint32_t shards) {
  std::string wrong;
  std::optional<std::vector<std::string>> coins;
  for (size_t i = 0; i < transaction.commands.size() && wrong.empty(); ++i) {
    const CommandWords& words = transaction.commands[i];
    if (words[0] == "msetnx") wrong = check_claim(transaction, i, final_values);
    if (transaction.replies.empty()) continue;
    const std::string& reply = transaction.replies[i];
    if (words[0] == "mget" && words.size() > 3) wrong = check_balances(array_elements(reply));
    if (words[0] == "lrange" && is_kind(words[1], transaction_keys::kPurse))
      std::ranges::move(array_elements(reply), std::back_inserter(coins ? *coins : coins.emplace()));
    if (words[0] == "sismember" && reply != ":1\r\n" && std::ranges::contains(final_values.at(words[1]), words[2]))
      wrong = "a transaction misses its client's weak write";
  }
  return wrong.empty() && coins ? check_coins(*coins, shards) : wrong;
}

int64_t count_weak_increments(const SimulationHistory& shard, const Clock& held) {
  return std::ranges::count_if(shard.written, [&held](const auto& written) {
    Decoder in(written.second.bytes);
    const Record record = decode_record(written.first.log, in).value();
    const auto counts = [](const KeyEffect& effect) { return effect.key.ends_with(SimulationHistory::kCounter); };
    return held.covers(written.first) && std::ranges::any_of(record.keys, counts);
  });
}

// How often each member was taken, or is still there.
std::map<std::string, int> count_pool_members(std::span<const ObservedTransaction> history,
                                              const FinalValues& final_values) {
  std::map<std::string, int> found;
  for (const std::string& member : all_of_kind(final_values, SimulationHistory::kPool)) ++found[member];
  for (const ObservedTransaction& transaction : history) {
    for (size_t i = 0; i < transaction.replies.size(); ++i) {
      if (transaction.commands[i][0] != "smembers") continue;
      for (const std::string& member : array_elements(transaction.replies[i])) ++found[member];
    }
  }
  return found;
}

const char* remains_in(Shard& shard) {
  BranchTable& table = shard.participant().table();
  if (!table.branches().empty()) return "a branch";
  if (shard.lock_gate().intents().may_exist()) return "a bulk write";
  if (!table.decisions().empty()) return "a decision";
  if (shard.records().evaluation().locks().any_owned()) return "a lock";
  return has_transaction_rows(shard.keyspace()) ? "a transaction row" : nullptr;
}

}  // namespace

std::string check_transactions(std::span<const ObservedTransaction> history, const FinalValues& final_values,
                               uint32_t shards) {
  std::string wrong = check_list_appends(history, final_values);
  if (wrong.empty()) wrong = check_balances(all_of_kind(final_values, transaction_keys::kAccount));
  if (wrong.empty()) wrong = check_coins(all_of_kind(final_values, transaction_keys::kPurse), shards);
  for (const ObservedTransaction& transaction : history) {
    if (!wrong.empty()) break;
    wrong = check_replies_of(transaction, final_values, shards);
    if (!wrong.empty()) wrong += ": " + describe_commands(transaction.commands);
  }
  return wrong;
}

std::string check_weak_writes(std::span<const ObservedTransaction> history, const FinalValues& final_values,
                              std::span<const SimulationHistory* const> shards, const SimulatedCluster& cluster) {
  std::map<std::string, int> found = count_pool_members(history, final_values);
  int64_t increments = 0;
  for (const SimulationHistory* const shard : shards) {
    const Clock& held = cluster.homes(shard->shard)[0]->member(shard->shard)->writers().held();
    increments += count_weak_increments(*shard, held);
    const auto origins = shard->origins.find(cluster.keys(shard->shard).key(SimulationHistory::kPool));
    if (origins == shard->origins.end()) continue;
    for (const auto& [member, dot] : origins->second) {
      if (!held.covers(dot) || found[member] == 1) continue;
      return (found[member] == 0 ? "a weak write is lost: " : "a member was taken twice: ") + member;
    }
  }
  const int64_t counted = sum_of(all_of_kind(final_values, SimulationHistory::kCounter));
  if (counted == increments) return {};
  return "the counters add up to " + std::to_string(counted) + " after " + std::to_string(increments) + " increments";
}

std::string check_acknowledged_weak_writes(std::span<const ObservedTransaction> history,
                                           std::span<const ObservedTransaction> weak_writes,
                                           const FinalValues& final_values) {
  std::map<std::string, int> found = count_pool_members(history, final_values);
  for (const std::string& member : all_of_kind(final_values, transaction_keys::kNotes)) ++found[member];
  int64_t least_increments = 0;
  int64_t most_increments = 0;
  for (const ObservedTransaction& write : weak_writes) {
    const CommandWords& words = write.commands[0];
    const int least = write.fate == ObservedTransaction::Fate::kCommitted ? 1 : 0;
    const int most = write.fate == ObservedTransaction::Fate::kNoEffect ? 0 : 1;
    if (words[0] == "incr") {
      least_increments += least;
      most_increments += most;
    } else if (const int times = found[words[2]]; times < least || times > most) {
      return (times < least ? "a weak write is lost: " : "a weak write took effect too often: ") +
             describe_commands(write.commands);
    }
  }
  const int64_t counted = sum_of(all_of_kind(final_values, SimulationHistory::kCounter));
  if (least_increments <= counted && counted <= most_increments) return {};
  return "the counters add up to " + std::to_string(counted) + " after " + std::to_string(least_increments) + " to " +
         std::to_string(most_increments) + " increments";
}

std::string find_transaction_remains(SimulatedCluster& cluster) {
  for (const SimulatedNode& node : cluster.nodes()) {
    if (!node.process) continue;
    if (!std::ranges::all_of(node.process->executors(), [](Executor* each) { return each->transactions().idle(); }))
      return node.name + " still coordinates a transaction";
    for (Shard* const shard : node.process->shards()) {
      if (const char* const remains = remains_in(*shard))
        return node.name + " still has " + remains + " in shard " + std::to_string(shard->id());
    }
  }
  return {};
}

}  // namespace capstan
