// capstan-admin reshard: splits or merges shards, one at a time, until there are as many as wanted.
#include <algorithm>
#include <chrono>
#include <iostream>

#include "tools/commands/cluster/move_watcher.h"
#include "tools/commands/cluster/reshard_plan.h"
#include "tools/commands/cluster/reshard_traffic.h"

namespace capstan::tools {
namespace {

struct ReshardArguments {
  size_t shards = 0;
  bool dry_run = false;
  std::string by;  // "load", "bytes", or empty to let the sample decide
  int sample_seconds = 5;
};

using ReshardClock = std::chrono::steady_clock;

std::string slots_text(SlotRange slots) { return std::to_string(slots.first) + '-' + std::to_string(slots.last()); }

Json describe_step(const ReshardStep& step) {
  const auto name = [](const std::optional<ShardId>& id) { return id ? Json(*id) : Json("new"); };
  return {{"action", step.merges ? "merge" : "split"}, {"shard", name(step.source.id)}, {"into", name(step.moved.id)},
          {"slots", slots_text(step.moved.slots)},     {"bytes", step.moved.bytes},     {"reason", step.reason}};
}

std::vector<std::string> command_of(const ReshardStep& step) {
  const std::string source = std::to_string(step.source.id.value());
  if (step.merges) return {"CAPSTAN", "MERGE", std::to_string(step.moved.id.value()), source};
  if (step.halves) return {"CAPSTAN", "SPLIT", source};
  return {"CAPSTAN", "SPLIT", source, "AT", std::to_string(step.moved.slots.first)};
}

// It follows a plan of splits while that fits the shards. It plans again after a merge, after the server has chosen the
// slot of a split, or if another client has changed the shards. The load is sampled only once, because a running split
// disturbs it.
class Resharder {
 public:
  Resharder(const GlobalOptions& options, ServerConnection& server, const ReshardArguments& arguments)
      : options_(options), arguments_(arguments), wanted_(arguments.shards), watcher_(options, server) {}

  Report run();

 private:
  bool read_shards(ServerConnection& server);
  void wait_for_shards(bool until_idle);
  void show_transfer(const Json& transfer);
  std::string send_once(const std::vector<std::string>& command);
  void carry_out(const ReshardStep& step);
  void note_indivisible(const ReshardStep& split);
  bool spread_replicas();
  std::string choose_balance(const SampledTraffic& traffic);
  Report make_plan();
  ReshardStep next_step();

  const GlobalOptions& options_;
  const ReshardArguments& arguments_;
  const size_t wanted_;
  MoveWatcher watcher_;
  Json rows_;                       // of CAPSTAN SHARDS
  std::vector<SizedShard> shards_;  // in slot order
  std::vector<ReshardStep> steps_;  // those of the plan that have not begun
  std::set<ShardId> indivisible_;
  SlotLoad load_;    // zero if the plan balances the bytes
  size_t done_ = 0;  // steps
  size_t total_ = 0;
};

// Returns false while a size is unknown.
bool Resharder::read_shards(ServerConnection& server) {
  rows_ = server.call_for_rows({"CAPSTAN", "SHARDS"});
  shards_.clear();
  uint32_t covered = 0;
  for (const Json& row : rows_) {
    if (row.at("bytes").is_null()) return false;
    const std::string range = row.at("slots");
    const ShardId id = row.at("id");
    const SlotRange slots{static_cast<Slot>(std::stoi(range)),
                          static_cast<Slot>(std::stoi(range.substr(range.find('-') + 1)) + 1)};
    shards_.push_back({id, slots, row.at("bytes"), row.at("keys") != 1 && !indivisible_.contains(id)});
    covered += slots.size();
  }
  std::ranges::sort(shards_, {}, [](const SizedShard& shard) { return shard.slots.first; });
  return covered == kSlots;
}

void Resharder::wait_for_shards(bool until_idle) {
  bool is_known = false;
  const std::chrono::seconds patience(options_.server.timeout_s);
  auto deadline = ReshardClock::now() + patience;
  watcher_.poll([&](ServerConnection& server, const Json& moves) {
    if (until_idle && !moves.empty() && is_transfer(moves.back())) {
      show_transfer(moves.back());
      deadline = ReshardClock::now() + patience;
      return false;
    }
    is_known = read_shards(server);
    return is_known || ReshardClock::now() > deadline;
  });
  if (!is_known) throw std::runtime_error("the size of a shard is unknown: its replicas are down");
}

void Resharder::show_transfer(const Json& transfer) {
  const std::string phase = transfer.at("phase");
  const double share =
      transfer.contains("percent") ? transfer.at("percent").get<double>() / 100 : copied_share(transfer);
  std::string detail = cell_text(transfer.at("kind")) + " of shard " + cell_text(transfer.at("shard")) + ": " + phase;
  if (!transfer.at("waiting-for").empty()) detail += ", waiting for " + cell_text(transfer.at("waiting-for"));
  if (const Json left = transfer.value("seconds-left", Json()); left.is_number())
    detail += ", about " + cell_text(left) + " s left";
  if (total_ == 0) return watcher_.bar().show(0, "waiting for the running " + detail);
  watcher_.bar().show((static_cast<double>(done_) + share) / static_cast<double>(total_),
                      "step " + std::to_string(done_ + 1) + " of " + std::to_string(total_) + ", " + detail);
}

// Returns the error, or an empty text.
std::string Resharder::send_once(const std::vector<std::string>& command) {
  std::string failure;
  watcher_.poll([&](ServerConnection& server, const Json&) {
    try {
      server.call(command);
    } catch (const std::runtime_error& error) {
      failure = error.what();
    }
    return true;
  });
  return failure;
}

// Somebody else's transfer, such as an automatic split, may come first. The step is then planned again.
void Resharder::carry_out(const ReshardStep& step) {
  const std::string refusal = send_once(command_of(step));
  const bool was_overtaken = kind_of_error(refusal) == ErrorKind::kOtherTransfer;
  if (!refusal.empty() && !was_overtaken) throw std::runtime_error(refusal);
  wait_for_shards(true);
  if (was_overtaken) return;
  const auto is_unchanged = [&step](const SizedShard& shard) {
    return shard.id == step.source.id && shard.slots == step.source.slots;
  };
  if (std::ranges::any_of(shards_, is_unchanged))
    throw std::runtime_error(std::string(step.merges ? "the merge" : "the split") + " was cancelled");
  if (step.halves) note_indivisible(step);
  ++done_;
}

// If the best slot leaves nearly everything on one side, a large key or hash tag is there.
void Resharder::note_indivisible(const ReshardStep& split) {
  constexpr uint64_t kNoticeableBytes = 1 << 20;
  const auto is_part = [&split](const SizedShard& shard) { return split.source.slots.contains(shard.slots.first); };
  uint64_t total = 0;
  for (const SizedShard& shard : shards_) total += is_part(shard) ? shard.bytes : 0;
  for (SizedShard& shard : shards_) {
    if (!is_part(shard) || shard.bytes < std::max(kNoticeableBytes, total / 10 * 9)) continue;
    indivisible_.insert(*shard.id);
    shard.is_divisible = false;
  }
}

// Returns false if some leaders have not moved in time. They follow when their nodes are ready.
bool Resharder::spread_replicas() {
  if (const std::string refusal = send_once({"CAPSTAN", "REBALANCE"}); !refusal.empty())
    throw std::runtime_error(refusal);
  watcher_.wait([](ServerConnection&, const Json& moves) { return moves.empty(); });
  bool in_place = false;
  const auto deadline = ReshardClock::now() + std::chrono::seconds(options_.server.timeout_s);
  watcher_.poll([&](ServerConnection& server, const Json&) {
    const Json map = to_object(server.call({"CAPSTAN", "MAP"}));
    std::map<Json, Json> preferred;
    for (const Json& shard : map.at("shards")) preferred[to_object(shard).at("shard")] = to_object(shard)["target"][0];
    in_place = read_shards(server) && std::all_of(rows_.begin(), rows_.end(), [&preferred](const Json& row) {
                 return preferred[row.at("id")] == row.at("leader");
               });
    return in_place || ReshardClock::now() > deadline;
  });
  return in_place;
}

// Returns the sentence that explains the choice. By default a light load does not count, because no shard is busy.
std::string Resharder::choose_balance(const SampledTraffic& traffic) {
  constexpr uint64_t kBusyRate = 1000;
  if (arguments_.by == "bytes") return "The plan balances the bytes.\n";
  const std::string objection = traffic.objection(arguments_.by == "load" ? 0 : kBusyRate);
  if (!objection.empty() && arguments_.by == "load") throw std::runtime_error("the load is unknown: " + objection);
  if (!objection.empty()) return "The plan balances the bytes, because " + objection + ".\n";
  load_ = traffic.load();
  return "The plan balances the load of " + std::to_string(load_.total() / 60) +
         " uses of keys per second. To balance the bytes instead, add --by bytes.\n";
}

Report Resharder::make_plan() {
  if (arguments_.sample_seconds > 0 && !options_.json)
    std::cerr << "Sampling the traffic for " << arguments_.sample_seconds << " s.\n";
  const SampledTraffic traffic(watcher_.node(), arguments_.sample_seconds);
  const std::string balance = choose_balance(traffic);
  wait_for_shards(!arguments_.dry_run);  // they may have changed meanwhile
  steps_ = plan_resharding(shards_, wanted_, load_);
  Json plan = Json::array();
  uint64_t bytes = 0;
  for (const ReshardStep& step : steps_) {
    plan.push_back(describe_step(step));
    bytes += step.moved.bytes;
  }
  Report report{true,
                {{"plan", plan},
                 {"bytes-to-move", bytes},
                 {"balances", load_.total() == 0 ? "bytes" : "load"},
                 {"finished", !arguments_.dry_run}},
                table(with_readable_bytes(plan), {"action", "shard", "into", "slots", "bytes", "reason"}) + "From " +
                    std::to_string(shards_.size()) + " to " + std::to_string(wanted_) + " shards: about " +
                    size_text(bytes) + " to move, for each replica.\n" + balance};
  traffic.describe(shards_, planned_slots(shards_, steps_), report);
  return report;
}

ReshardStep Resharder::next_step() {
  const auto source = [this] { return std::ranges::find(shards_, steps_.front().source.slots, &SizedShard::slots); };
  if (steps_.empty() || steps_.front().merges || shards_.size() + steps_.size() != wanted_ || source() == shards_.end())
    steps_ = plan_resharding(shards_, wanted_, load_);
  total_ = done_ + steps_.size();
  ReshardStep step = steps_.front();
  step.source = *source();  // an earlier step may have created it
  steps_.erase(steps_.begin());
  if (step.halves) steps_.clear();
  return step;
}

Report Resharder::run() {
  wait_for_shards(!arguments_.dry_run);
  Report planned = make_plan();
  if (arguments_.dry_run) return planned;
  if (!options_.json) std::cout << planned.text << std::endl;
  while (shards_.size() != wanted_) carry_out(next_step());
  const bool leaders_in_place = !watcher_.is_cluster() || spread_replicas();
  if (!watcher_.is_cluster()) watcher_.bar().show(1, "done");
  planned.fields["shards"] = rows_;
  return {true, planned.fields,
          table(with_readable_bytes(rows_), {"id", "slots", "keys", "bytes", "leader", "replicas"}) +
              "The number of shards is " + std::to_string(wanted_) +
              (leaders_in_place ? ".\n" : ". Some leaders have yet to move.\n")};
}

}  // namespace

Action define_reshard(CLI::App& command) {
  const auto arguments = std::make_shared<ReshardArguments>();
  command.add_option("--shards", arguments->shards, "The number of shards to reach")
      ->required()
      ->check(CLI::Range(1, static_cast<int>(kSlots)));
  command.add_flag("--dry-run", arguments->dry_run, "Only print the plan, and the requests that would span shards");
  command.add_option("--by", arguments->by, "What to balance; by default the load if there is much, else the bytes")
      ->check(CLI::IsMember({"load", "bytes"}));
  command.add_option("--sample", arguments->sample_seconds, "Seconds to sample the traffic; 0: no sample")
      ->check(CLI::Range(0, 60))
      ->capture_default_str();
  return [arguments](const GlobalOptions& options) {
    ServerConnection server(options.server);
    return Resharder(options, server, *arguments).run();
  };
}

}  // namespace capstan::tools
