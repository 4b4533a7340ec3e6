#include "simulation/large_key_workload.h"

#include <algorithm>
#include <map>

namespace capstan {
namespace {

constexpr size_t kGenerationSize = 50;

CommandWords add_generation(const std::string& key, const std::string& generation) {
  CommandWords command{"sadd", key};
  for (size_t i = 0; i < kGenerationSize; ++i) command.push_back(generation + ':' + std::to_string(i));
  return command;
}

std::map<std::string, size_t> generation_sizes(const std::string& reply) {
  std::map<std::string, size_t> sizes;
  for (const std::string& member : array_elements(reply)) ++sizes[member.substr(0, member.find(':'))];
  return sizes;
}

std::vector<CommandWords> read_large_keys(const ShardKeys& range) {
  return {{"smembers", range.key("version")}, {"sunion", range.key("live")}, {"smembers", range.key("mirror")}};
}

}  // namespace

LargeKeyWorkload::Commands LargeKeyWorkload::strong_write(const ShardKeys& to) {
  const ShardKeys& from = any_range();
  const std::string live = to.key("live");
  const std::string version = to.key("version");
  if (random_.chance(0.4)) {
    const ShardKeys& other = any_range();
    // Two ranges have the same generation, or no common member.
    const char* const combine = random_.chance(0.3) ? "sinterstore" : "sdiffstore";
    return {{combine, live, from.key("live"), other.key("live")},
            {combine, version, from.key("version"), other.key("version")}};
  }
  const std::string generation = std::to_string(++generations_);
  const std::string built = random_.chance(0.3) ? live : from.key("draft");
  Commands commands{CommandWords{"del", built, version},
                    add_generation(built, generation),
                    {"sadd", version, generation},
                    {"rename", built, live}};
  if (random_.chance(0.3)) commands.push_back(CommandWords{"scard", live});
  if (random_.chance(0.3)) commands.push_back(CommandWords{"incr", any_range().key("changes")});
  return commands;
}

void LargeKeyWorkload::step() {
  const SimulatedNode& node = cluster_.any_node(random_);
  if (unanswered_ == 4 || !node.process || !random_.chance(0.1)) return;
  const ShardKeys& range = any_range();
  const bool reads = random_.chance(0.5);
  const bool is_weak = random_.chance(0.4);
  const Commands weak_write{{"sunionstore", range.key("mirror"), range.key("live")}};
  SimulatedRequest request{.client = ++connections_,
                           .commands = reads     ? read_large_keys(range)
                                       : is_weak ? weak_write
                                                 : strong_write(range),
                           .is_last = true};
  request.consistency.level = is_weak ? Level::kLocal : Level::kStrong;
  request.consistency.timeout_ms = 200;
  ++unanswered_;
  cluster_.enter(node).submit(std::move(request), [this, reads, is_weak](const SimulatedReply& reply) {
    --unanswered_;
    if (reply.refused() || reply.uncertain()) return;
    if (reads) return check(reply.bytes);
    if (reply.bytes.contains('-')) violation_ = "a large write is answered " + reply.bytes;
    ++(is_weak ? coverage_.weak_writes : coverage_.strong_writes);
  });
}

void LargeKeyWorkload::check(const std::string& reply) {
  ++coverage_.reads;
  const std::vector<std::string> replies = split_replies(reply);
  CHECK(replies.size() == 3, reply);
  std::map<std::string, size_t> expected = generation_sizes(replies[0]);
  for (auto& each : expected) each.second = kGenerationSize;
  const auto is_whole = [](const auto& each) { return each.second == kGenerationSize; };
  if (generation_sizes(replies[1]) != expected || !std::ranges::all_of(generation_sizes(replies[2]), is_whole))
    violation_ = "a read sees a part of a large write: " + reply;
}

void LargeKeyWorkload::read_all() {
  for (const ShardKeys& range : cluster_.keys_by_shard()) {
    SimulatedReply reply;
    const auto succeeds = [&] {
      reply.bytes = cluster_.call(*cluster_.homes()[0],
                                  {.client = ++connections_, .commands = read_large_keys(range), .is_last = true});
      return !reply.refused() && !reply.uncertain();
    };
    CHECK(cluster_.step_until(succeeds), reply.bytes);
    check(reply.bytes);
  }
}

}  // namespace capstan
