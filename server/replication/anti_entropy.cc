#include "server/replication/anti_entropy.h"

#include <set>
#include <utility>

#include "server/process/log.h"

namespace capstan {

namespace {

// The sender of this node's own requests. No node has an empty name.
constexpr std::string_view kLocalRequester;

}  // namespace

AntiEntropy::AntiEntropy(ShardId shard, GroupMember& member, const GroupMember::Services& services,
                         RebuildDriver& rebuilds, uint64_t seed, Time now)
    : shard_(shard),
      member_(member),
      services_(services),
      rebuilds_(rebuilds),
      now_(now),
      self_repair_(shard, member, services, rebuilds, seed),
      participant_(*this),
      coordinator_(
          *this, participant_, [this](const RepairReport& report) { count(report); }, seed,
          now / consensus::kMillisecond) {}

Result<> AntiEntropy::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  const std::optional<RepairMessage> message = read_repair_message(words);
  if (!message) return Error{ErrorCode::kInvalid, "a malformed repair message"};
  counters_.comparison_bytes += wire_bytes(words);
  now_ = now;
  deliver(node, *message);
  return {};
}

void AntiEntropy::request(const RepairMessage& message, Answers answers, Time now) {
  local_answers_ = std::move(answers);
  now_ = now;
  deliver(kLocalRequester, message);
}

void AntiEntropy::drive(Time now) {
  now_ = now;
  participant_.tick(now / consensus::kMillisecond);
  coordinator_.tick(now / consensus::kMillisecond);
  for (; !to_self_.empty(); to_self_.pop_front()) deliver(self(), to_self_.front());
  self_repair_.drive(now);
}

void AntiEntropy::deliver(std::string_view node, const RepairMessage& message) {
  participant_.receive(node, message, now_ / consensus::kMillisecond);
  coordinator_.receive(node, message, now_ / consensus::kMillisecond);
}

void AntiEntropy::send(std::string_view node, const RepairMessage& message) {
  if (node == kLocalRequester) {
    if (local_answers_) local_answers_(message);
  } else if (node == self()) {
    to_self_.push_back(message);
  } else if (resp::OutputBuffer* const out = services_.to_node(node)) {
    const size_t before = out->size();
    write_repair_message(shard_, message, *out);
    counters_.comparison_bytes += out->size() - before;
  }
}

bool AntiEntropy::may_coordinate() const {
  return member_.serves() && member_.votes() && !services_.keyspace.damage().damaged();
}

std::vector<std::string> AntiEntropy::voters() const {
  std::vector<std::string> nodes;
  for (const consensus::Member& voter : member_.group().configuration().voters()) nodes.push_back(voter.node);
  return nodes;
}

// A node that has replaced its disk is a learner, and may still be a voter under its old id.
std::vector<std::string> AntiEntropy::non_voters() const {
  std::set<std::string> nodes;
  for (const consensus::Member& learner : member_.group().configuration().learners()) nodes.insert(learner.node);
  for (const std::string& node : voters()) nodes.erase(node);
  return {nodes.begin(), nodes.end()};
}

void AntiEntropy::transfer_leadership(std::string_view node) {
  if (!member_.transfer(node, now_, consensus::Group::Handover::kNecessary)) return;  // the coordinator tries again
  log_warning("shard " + std::to_string(shard_) +
              ": this replica differs from the majority, transferring leadership to " + std::string(node));
}

bool AntiEntropy::start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets) {
  return rebuilds_.start_repair(source, buckets, now_);
}

void AntiEntropy::count(const RepairReport& comparison) {
  ++counters_.comparisons;
  counters_.differing_buckets += comparison.differing_buckets;
  counters_.unresolved_buckets += comparison.unresolved_buckets;
  counters_.has_unresolved_buckets = comparison.unresolved_buckets > 0;
  counters_.skipped_keys += comparison.skipped_keys;
  if (comparison.differing_buckets == 0) return;
  log_warning("shard " + std::to_string(shard_) + ": the replicas differ in " +
              std::to_string(comparison.differing_buckets) + " buckets, " +
              std::to_string(comparison.unresolved_buckets) + " of them without a majority");
}

RepairCounters AntiEntropy::counters() const {
  RepairCounters all = counters_;
  all.repaired_keys = rebuilds_.totals().repaired_keys;
  all.transfers = rebuilds_.totals().transfers;
  all.transfer_keys = rebuilds_.totals().keys;
  all.transfer_bytes = rebuilds_.totals().bytes;
  return all;
}

}  // namespace capstan
