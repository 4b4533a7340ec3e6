#include "server/admin/health/activity.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <cmath>
#include <ranges>

#include "formats/feed/standby_messages.h"
#include "server/admin/node_report.h"
#include "server/feed/transfer_state.h"

namespace capstan::health {
namespace {

Row activity_row(std::string_view kind, std::optional<ShardId> shard, const std::string& description,
                 std::optional<int64_t> age_ms = {}) {
  return Row().set("kind", kind).set("shard", shard).set("description", description).set("age-ms", age_ms);
}

void add_transactions(const NodeReport& report, Rows& rows) {
  constexpr size_t kMostListed = 50;
  for (const TransactionEntry& entry : report.transactions | std::views::take(kMostListed)) {
    std::string text = std::string(entry.role) + (entry.id.empty() ? "" : " of " + entry.id) + ": ";
    text += entry.state;
    if (!entry.waiting_for.empty()) text += ", waits for " + absl::StrJoin(entry.waiting_for, ", ");
    rows.push_back(activity_row("transaction", entry.shard, text, entry.age_ms));
  }
}

// capstan-admin names its subscriptions by their purpose.
Row subscriber_row(const backup::Subscriber& subscriber, int64_t now_ms) {
  const std::string& name = subscriber.name;
  const std::string rest = name.substr(name.find(' ') + 1);
  if (name.starts_with(backup::kBackupSubscriberPrefix)) return activity_row("backup", {}, "a backup is being taken");
  if (name.starts_with(backup::kExportSubscriberPrefix))
    return activity_row("export", {}, "export to " + rest, std::max<int64_t>(now_ms - subscriber.acknowledged_ms, 0));
  if (name.starts_with(backup::kLinkSubscriberPrefix) || name.starts_with(backup::kReleasedLinkPrefix))
    return activity_row("standby", {}, "changes are kept for the standby " + rest);
  return activity_row("feed", {}, "changes are kept for the reader " + rest);
}

// The cluster cannot tell a stopped archiver from one that waits for its next interval.
Row archive_row(const NodeReport& report, int64_t lag_ms) {
  const bool lags = lag_ms > report.settings->health.max_lag_s * 1000;
  return activity_row("archive", {},
                      lags ? "the archiver has stopped or is behind" : "changes are kept for the archiver", lag_ms);
}

void add_tools(const NodeReport& report, const ShardReport& replica, Rows& rows) {
  const backup::FeedStats& feed = replica.feed;
  if (feed.archived) rows.push_back(archive_row(report, feed.archive_lag_ms));
  if (feed.standby) rows.push_back(activity_row("standby", {}, "this cluster is a standby", feed.standby_lag_ms));
  if (feed.loading || feed.copying)
    rows.push_back(activity_row("restore", {}, "a restore or copy is not complete yet"));
  for (const rdb::UnfinishedImport& each : replica.imports) rows.push_back(activity_row("import", {}, each.describe()));
  for (const backup::Subscriber& subscriber : replica.control.subscribers) {
    if (subscriber.expires_ms > report.now_ms && subscriber.name != backup::kArchiveSubscriber &&
        subscriber.name != backup::kTransferSubscriber)
      rows.push_back(subscriber_row(subscriber, report.now_ms));
  }
}

std::string rounded_up_megabytes(uint64_t bytes) { return absl::StrCat((bytes + 999'999) / 1'000'000, " MB"); }

std::string catch_up_text(const CatchUpProgress& progress) {
  const std::string time =
      progress.seconds_left ? absl::StrCat("about ", std::ceil(*progress.seconds_left), " s") : "not gaining yet";
  return absl::StrCat(rounded_up_megabytes(progress.received_bytes), " received, ",
                      rounded_up_megabytes(progress.bytes_left), " left, ", time);
}

void add_replication(const ShardStatus& shard, Rows& rows) {
  constexpr uint64_t kUsualLag = 1000;  // entries in flight to a follower that answers
  if (shard.quorums.hints > 0) {
    const std::string nodes = absl::StrJoin(shard.quorums.hints_wait_for, ", ");
    rows.push_back(activity_row("hints", shard.id, absl::StrCat(shard.quorums.hints, " writes wait for ", nodes)));
  }
  if (shard.entries_to_replay > 0)
    rows.push_back(
        activity_row("replication", shard.id, absl::StrCat("replay: ", shard.entries_to_replay, " entries left")));
  if (shard.catch_up)
    rows.push_back(activity_row("replication", shard.id, "catching up: " + catch_up_text(*shard.catch_up)));
  if (shard.history_bytes > 0)
    rows.push_back(
        activity_row("replication", shard.id,
                     "log history: " + rounded_up_megabytes(shard.history_bytes) + " on disk for lagging replicas"));
  if (!shard.transfer_waits_for.empty()) {
    rows.push_back(activity_row("replication", shard.id, "state transfer: waits, because " + shard.transfer_waits_for));
  } else if (shard.rebuilt_keys) {
    const std::string rest = shard.transfer ? ", " + catch_up_text(*shard.transfer) : "";
    rows.push_back(activity_row("replication", shard.id,
                                absl::StrCat("state transfer: ", *shard.rebuilt_keys, " keys so far", rest)));
  }
  for (const ReplicaStatus& replica : shard.replicas) {
    if (!shard.leads || shard.commit <= replica.match + (replica.active ? kUsualLag : 0)) continue;
    const std::string text = replica.match == 0 ? replica.node + " has confirmed nothing to this leader"
                                                : absl::StrCat(replica.node, " has not confirmed ",
                                                               shard.commit - replica.match, " entries");
    rows.push_back(activity_row("replication", shard.id, text));
  }
}

}  // namespace

Rows activity_rows(const NodeReport& report) {
  Rows rows;
  for (const ShardReport& replica : report.replicas()) {
    if (replica.leads) add_tools(report, replica, rows);
  }
  for (const ShardStatus& shard : report.topology.shards()) add_replication(shard, rows);
  add_transactions(report, rows);
  return rows;
}

Rows merge_activity(const Rows& reported) {
  Rows entries;
  std::map<std::string, size_t> positions;  // by subject
  for (const Row& row : reported) {
    const std::string subject(row.text(row.text("kind") == "archive" ? "kind" : "description"));
    const size_t position =
        row.has_number("shard") ? entries.size() : positions.emplace(subject, entries.size()).first->second;
    if (position == entries.size()) entries.push_back(row);
    if (row.number("age-ms") > entries[position].number("age-ms")) entries[position] = row;
  }
  return entries;
}

}  // namespace capstan::health
