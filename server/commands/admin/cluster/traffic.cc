#include "server/commands/admin/cluster/traffic.h"

#include <algorithm>

#include "server/acl/user.h"
#include "server/admin/health/node_monitor.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/arguments.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/traffic/traffic_sample.h"

namespace capstan {
namespace {

std::string_view remedy_for(RequestKind kind) {
  switch (kind) {
    case RequestKind::kDivisibleCommand:
      return "Give keys that are used together one {hash tag}, or pipeline one command per key if they need not be "
             "atomic.";
    case RequestKind::kKeyspaceCommand:
      return "This command needs all shards, so keep it off busy paths.";
    case RequestKind::kTransaction:
      return "Give all keys of the transaction, also the watched ones, one {hash tag}, or use a pipeline if it need "
             "not be atomic.";
    case RequestKind::kScript:
      return "A script waits a round trip for each call to a shard that another node leads. So give all its keys one "
             "{hash tag}; in BullMQ, drain the queue and rename it to {name}. Otherwise one node of a cluster "
             "should lead all shards: CAPSTAN CONFIG SET leader-zone NODE.";
    case RequestKind::kScriptWithoutKeys:
      return "A script that declares no key starts on shard 0. Declare its keys, and give them one {hash tag}.";
    case RequestKind::kAtomicCommand:
      break;
  }
  return "Give the keys of the command one {hash tag}.";
}

class TrafficReply {
 public:
  TrafficReply(resp::Writer& writer, const SlotTable& table, bool shows_keys)
      : writer_(writer), table_(table), shows_keys_(shows_keys) {}

  void write(const health::Survey& survey);

 private:
  struct Entry {
    const GroupName* name;
    const RequestGroup* group;
    uint64_t spanning;
  };

  std::vector<Entry> entries_of(const TrafficSample& sample) const;
  void write_group(const Entry& entry);
  void write_slots(const TrafficSample& sample);

  resp::Writer& writer_;
  const SlotTable& table_;
  const bool shows_keys_;
};

void TrafficReply::write(const health::Survey& survey) {
  TrafficSample sample;
  std::vector<std::string> missing = survey.missing;
  for (const health::Row& row : survey.entries) {
    const auto part = from_bytes<TrafficSample>(row.text(health::TrafficRecorder::kSampleField));
    part ? sample.merge(*part) : missing.push_back(row.text("node"));
  }
  const std::vector<Entry> entries = entries_of(sample);
  uint64_t spanning = 0;
  for (const Entry& entry : entries) spanning += entry.spanning;
  writer_.map(9);
  writer_.bulk("entries");
  writer_.array(entries.size());
  for (const Entry& entry : entries) write_group(entry);
  write_entry(writer_, "missing", missing);
  write_entry(writer_, "upgrading", uint64_t{0});  // the capstan-admin of release 0.8 requires the field
  write_entry(writer_, "keys-hidden", uint64_t{!shows_keys_});
  write_entry(writer_, "sampled-requests", sample.observed);
  write_entry(writer_, "requests-per-minute", sample.requests);
  write_entry(writer_, "spanning-per-minute", std::min(spanning, sample.requests));
  write_slots(sample);
}

// Those that span most often come first.
std::vector<TrafficReply::Entry> TrafficReply::entries_of(const TrafficSample& sample) const {
  const auto spans_shards = [this](SlotSpan span) {
    return table_.shard_of(span.lowest) != table_.shard_of(span.highest);
  };
  std::vector<Entry> entries;
  for (const auto& [name, group] : sample.groups) {
    const std::vector<SlotSpan> spans = group.spans.spans();
    const auto spanning = static_cast<uint64_t>(std::ranges::count_if(spans, spans_shards));
    if (!spans.empty()) entries.push_back({&name, &group, group.requests * spanning / spans.size()});
  }
  std::ranges::sort(entries, std::greater(),
                    [](const Entry& entry) { return std::pair(entry.spanning, entry.group->requests); });
  return entries;
}

void TrafficReply::write_group(const Entry& entry) {
  const auto shown = [this](const KeyPatterns& keys) { return (shows_keys_ ? keys : KeyPatterns()).texts(); };
  const GroupName& name = *entry.name;
  writer_.map(7);
  write_entry(writer_, "command", name.detail.empty() ? name.command : name.command + ' ' + name.detail);
  write_entry(writer_, "keys", shown(entry.group->keys));
  write_entry(writer_, "undeclared-keys", shown(entry.group->undeclared_keys));
  write_entry(writer_, "requests-per-minute", entry.group->requests);
  write_entry(writer_, "spanning-per-minute", entry.spanning);
  write_entry(writer_, "remedy", remedy_for(name.kind));
  const std::vector<SlotSpan> spans = entry.group->spans.spans();
  writer_.bulk("slot-pairs");
  writer_.array(2 * spans.size());
  for (const SlotSpan span : spans) {
    writer_.integer(span.lowest);
    writer_.integer(span.highest);
  }
}

// Both are flat lists, in which a slot and its value alternate.
void TrafficReply::write_slots(const TrafficSample& sample) {
  writer_.bulk("slot-uses-per-minute");
  writer_.array(2 * (kSlots - static_cast<size_t>(std::ranges::count(sample.key_uses, uint64_t{0}))));
  for (Slot slot = 0; slot < kSlots; ++slot) {
    if (sample.key_uses[slot] == 0) continue;
    writer_.integer(slot);
    writer_.integer(static_cast<int64_t>(sample.key_uses[slot]));
  }
  writer_.bulk("slot-examples");
  writer_.array(shows_keys_ ? 2 * sample.examples.size() : 0);
  if (!shows_keys_) return;
  for (const auto& [slot, key] : sample.examples) {
    writer_.integer(slot);
    writer_.bulk(key);
  }
}

}  // namespace

Outcome capstan_traffic(Call& call) {
  constexpr int64_t kDefaultSeconds = 5;
  constexpr uint32_t kMaxSeconds = health::TrafficRecorder::kMaxSeconds;
  if (call.args.size() > 3) return reply_syntax_error(call);
  const int64_t seconds = call.args.size() == 3 ? resp::parse_integer(call.args[2]).value_or(0) : kDefaultSeconds;
  if (seconds < 1 || seconds > kMaxSeconds)
    return reply_error(call, "ERR the seconds must be from 1 to " + std::to_string(kMaxSeconds));
  const bool shows_keys =
      !call.session->restricted || std::ranges::any_of(call.session->user->selectors(), &acl::Selector::reads_all_keys);
  const health::Question question{health::Topic::kTraffic, static_cast<uint32_t>(seconds)};
  return on_first_worker(call, [question, shows_keys](Node& node, const SendReply& send) {
    health::NodeMonitor::of(node).survey(question, [&node, send, shows_keys](const health::Survey& survey) {
      send([&](resp::Writer& writer) { TrafficReply(writer, node.worker(0).slot_table(), shows_keys).write(survey); });
    });
  });
}

}  // namespace capstan
