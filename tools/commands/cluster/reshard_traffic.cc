#include "tools/commands/cluster/reshard_traffic.h"

#include <algorithm>

#include "tools/commands/cluster/health_report.h"

namespace capstan::tools {
namespace {

// How many of a group's requests per minute have keys in several of these ranges.
uint64_t spanning_rate(const Json& group, const std::vector<SlotRange>& ranges) {
  const Json& pairs = group.at("slot-pairs");
  uint64_t spanning = 0;
  for (size_t i = 0; i + 1 < pairs.size(); i += 2) {
    const auto range = std::ranges::upper_bound(ranges, pairs[i].get<Slot>(), {}, &SlotRange::end);
    if (range != ranges.end() && !range->contains(pairs[i + 1].get<Slot>())) ++spanning;
  }
  return spanning == 0 ? 0 : group.at("requests-per-minute").get<uint64_t>() * spanning / (pairs.size() / 2);
}

std::string hot_slot_text(const Json& hot) {
  std::string text = "Slot " + cell_text(hot.at("slot"));
  if (hot.at("key").is_string()) {
    const std::string key = hot.at("key");
    const std::string_view tag = hash_tag(key);
    text += tag.size() < key.size() ? " (the hash tag {" + printable(tag) + "})" : " (the key " + printable(key) + ")";
  }
  return text + " has " + cell_text(hot.at("percent-of-shard")) + "% of the load of shard " +
         cell_text(hot.at("shard")) +
         ", and no split can divide a slot. To spread that load, use several keys or queues.\n";
}

// The table's columns. A remedy has a number, because several rows share it.
Json spanning_row(const Json& group, uint64_t requests, size_t remedy) {
  std::string keys;
  for (const Json& pattern : group.at("keys")) keys += pattern.get<std::string>() + ' ';
  if (!group.at("undeclared-keys").empty()) keys += "undeclared: ";
  for (const Json& pattern : group.at("undeclared-keys")) keys += pattern.get<std::string>() + ' ';
  return {{"now", share_text(group.at("spanning-per-minute"), requests)},
          {"planned", share_text(group.at("planned-per-minute"), requests)},
          {"remedy", remedy},
          {"command", group.at("command")},
          {"keys", keys.empty() ? Json() : Json(keys.substr(0, keys.size() - 1))}};
}

}  // namespace

SampledTraffic::SampledTraffic(const ConnectionOptions& node, int seconds) : seconds_(seconds) {
  if (seconds == 0) {
    failure_ = "--sample is 0";
    return;
  }
  ServerConnection server(node);
  if (node.timeout_s != 0) server.set_timeout(node.timeout_s + seconds + 2);  // the survey's own time limit
  try {
    reply_ = call_survey(server, {"CAPSTAN", "TRAFFIC", std::to_string(seconds)});
  } catch (const ReplyError& error) {
    if (!error.is_denial()) throw;
    failure_ = "the user may not run CAPSTAN TRAFFIC";
    return;
  }
  std::vector<uint64_t> by_slot(kSlots);
  const Json& uses = reply_.at("slot-uses-per-minute");
  for (size_t i = 0; i + 1 < uses.size(); i += 2) by_slot.at(uses[i].get<size_t>()) = uses[i + 1];
  load_ = SlotLoad(by_slot);
  const Json& examples = reply_.at("slot-examples");
  for (size_t i = 0; i + 1 < examples.size(); i += 2) examples_[examples[i].get<Slot>()] = examples[i + 1];
}

std::string SampledTraffic::missing_text() const {
  return reply_.at("missing").empty() ? "" : cell_text(reply_.at("missing")) + " did not answer";
}

std::string SampledTraffic::objection(uint64_t least_rate) const {
  if (!failure_.empty()) return failure_;
  if (!reply_.at("missing").empty()) return missing_text();
  if (!has_enough_uses()) return "the sample has fewer than " + std::to_string(kLeastKeyUses) + " uses of keys";
  if (load_.total() < 60 * least_rate)
    return "the load is below " + std::to_string(least_rate) + " uses of keys per second";
  return "";
}

// The slots with most of their shard's load, and a tenth of all.
Json SampledTraffic::hot_slots(const std::vector<SizedShard>& shards) const {
  Json rows = Json::array();
  for (const SizedShard& shard : shards) {
    const Slot slot = load_.busiest(shard.slots);
    const uint64_t uses = load_.of(slot);
    if (!has_enough_uses() || 2 * uses <= load_.of(shard.slots) || 10 * uses < load_.total()) continue;
    rows.push_back({{"shard", shard.id.value()},
                    {"slot", slot},
                    {"key", examples_.contains(slot) ? Json(examples_.at(slot)) : Json()},
                    {"percent-of-shard", 100 * uses / load_.of(shard.slots)}});
  }
  return rows;
}

// Those that will span most often come first.
Json SampledTraffic::spanning_groups(const std::vector<SlotRange>& planned) const {
  std::vector<Json> groups;
  for (Json group : reply_.at("entries")) {
    group["planned-per-minute"] = spanning_rate(group, planned);
    group.erase("slot-pairs");
    if (group.at("planned-per-minute") != 0 || group.at("spanning-per-minute") != 0) groups.push_back(std::move(group));
  }
  std::stable_sort(groups.begin(), groups.end(), [](const Json& a, const Json& b) {
    return a.at("planned-per-minute") > b.at("planned-per-minute");
  });
  return groups;
}

std::string SampledTraffic::spanning_text(const Json& traffic) const {
  constexpr size_t kMostRows = 20;
  const uint64_t requests = traffic.at("requests-per-minute");
  const Json& groups = traffic.at("spanning");
  const std::string sampled =
      cell_text(traffic.at("sampled-requests")) + " requests in " + std::to_string(seconds_) + " s";
  if (requests == 0)
    return "No request arrived in " + std::to_string(seconds_) +
           " s, so the effect on the application is unknown. Repeat this under its usual load.\n";
  if (groups.empty()) return "None of " + sampled + " spans shards, now or as planned.\n";
  Json rows = Json::array();
  std::vector<std::string> remedies;
  for (size_t i = 0; i < std::min(groups.size(), kMostRows); ++i) {
    const std::string remedy = cell_text(groups[i].at("remedy"));
    const auto number = static_cast<size_t>(std::ranges::find(remedies, remedy) - remedies.begin());
    if (number == remedies.size()) remedies.push_back(remedy);
    rows.push_back(spanning_row(groups[i], requests, number + 1));
  }
  std::string text = "Of " + sampled + ", " + share_text(traffic.at("spanning-per-minute"), requests) +
                     " span shards now, and " + share_text(traffic.at("planned-per-minute"), requests) +
                     " would as planned. Such requests are slower.\n\n" +
                     table(rows, {"now", "planned", "remedy", "command", "keys"});
  for (size_t i = 0; i < remedies.size(); ++i) text += std::to_string(i + 1) + ": " + remedies[i] + '\n';
  if (groups.size() > kMostRows) text += "--json lists " + std::to_string(groups.size() - kMostRows) + " more rows.\n";
  if (traffic.at("keys-hidden") == 1) text += "Keys are not shown, because the user may not read all keys.\n";
  return text;
}

void SampledTraffic::describe(const std::vector<SizedShard>& now, const std::vector<SlotRange>& planned,
                              Report& report) const {
  if (!failure_.empty()) {
    report.fields["traffic"] = nullptr;
    report.text += "The traffic was not sampled: " + failure_ + ".\n";
    return;
  }
  Json traffic = {{"seconds", seconds_}};
  for (const char* field : {"missing", "keys-hidden", "sampled-requests", "requests-per-minute", "spanning-per-minute"})
    traffic[field] = reply_.at(field);
  const Json groups = spanning_groups(planned);
  const uint64_t requests = reply_.at("requests-per-minute");
  uint64_t planned_rate = 0;
  for (const Json& group : groups) planned_rate += group.at("planned-per-minute").get<uint64_t>();
  traffic["planned-per-minute"] = std::min(planned_rate, requests);
  traffic["spanning"] = groups;
  traffic["hot-slots"] = hot_slots(now);
  for (const Json& hot : traffic.at("hot-slots")) report.text += hot_slot_text(hot);
  report.text += '\n' + spanning_text(traffic);
  // The server finds the slot that halves the bytes, and another sample gives other cuts.
  uint64_t in_several_slots = 0;
  for (const Json& group : reply_.at("entries")) in_several_slots += group.at("requests-per-minute").get<uint64_t>();
  traffic["several-slots-per-minute"] = std::min(in_several_slots, requests);
  if (in_several_slots > planned_rate) {
    report.text += "The planned slots are estimates. Other cuts could make up to " +
                   share_text(std::min(in_several_slots, requests), requests) + " of the requests span shards.\n";
  }
  if (!reply_.at("missing").empty()) report.text += "The sample is incomplete: " + missing_text() + ".\n";
  report.fields["traffic"] = traffic;
}

}  // namespace capstan::tools
