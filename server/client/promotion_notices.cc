#include "server/client/promotion_notices.h"

#include <algorithm>

#include "server/client/client_context.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"

namespace capstan {
namespace {

// StackExchange.Redis reads all roles anew after this message, although in RESP3 it does not subscribe to the channel.
// It ignores the message while it is reading them already, or if the application has renamed the channel.
void ask_to_read_roles(Connection& connection) {
  resp::OutputBuffer message;
  resp::Writer writer(message, resp::Protocol::kResp3);
  writer.push(3);
  writer.bulk("message");
  writer.bulk("__Booksleeve_MasterChanged");
  writer.bulk("*");
  connection.push(message.view());
}

}  // namespace

void PromotionNotices::note_report(uint64_t client, ReportedRole rule, bool is_primary) {
  const auto earlier = replica_reports_.find(client);
  if (earlier != replica_reports_.end() && earlier->second.closed_ms) return;
  replica_reports_.erase(client);
  if (!is_primary) replica_reports_.emplace(client, Report{rule, context_.turn().monotonic_now_ms()});
}

void PromotionNotices::tick() {
  for (auto entry = replica_reports_.begin(); entry != replica_reports_.end();) {
    Connection* const connection = clients_.find(entry->first);
    if (connection != nullptr) correct_if_outdated(*connection, entry->second);
    entry = connection == nullptr ? replica_reports_.erase(entry) : std::next(entry);
  }
}

bool PromotionNotices::is_primary(ReportedRole rule) const {
  if (rule == ReportedRole::kSolePrimary) return redirector_.leads(0);
  return std::ranges::any_of(context_.slot_table().ids(), [&](ShardId shard) {
    return redirector_.leads(shard) || (rule == ReportedRole::kPrimaryInMajority && redirector_.follows(shard));
  });
}

// A command that is on its way when the connection closes fails without having run. So it waits for a pause in the
// client's commands. Without one, it stops taking commands, and closes once those that it has taken are answered.
void PromotionNotices::correct_if_outdated(Connection& connection, Report& report) const {
  constexpr int64_t kLeastAgeMs = 300;  // a new leader reports itself as a replica until its followers answer
  constexpr int64_t kPauseMs = 50;
  constexpr int64_t kPatienceMs = 1000;
  constexpr int64_t kAskingMs = 2000;
  constexpr int64_t kClosingMs = 60'000;  // for the last replies, and for the client to close its end
  const int64_t now_ms = context_.turn().monotonic_now_ms();
  if (report.closed_ms) {
    if (now_ms - *report.closed_ms >= kClosingMs) connection.close_now();
    return;
  }
  if (!is_primary(report.rule) || now_ms - report.told_ms < kLeastAgeMs) {
    report.outdated_ms.reset();
    return;
  }
  if (!report.outdated_ms) report.outdated_ms = now_ms;
  const Session& session = connection.session;
  // Closing a subscriber's connection loses messages, so that is the last resort.
  const bool is_subscriber = session.has(kSubscribed) && session.protocol == resp::Protocol::kResp3;
  if (is_subscriber && now_ms - *report.outdated_ms < kAskingMs) return ask_to_read_roles(connection);
  if (session.has(kInMulti) || !session.watched.empty() || session.blocked) return;
  const bool pauses = connection.outstanding() == 0 && connection.input_bytes() == 0 && !connection.has_output() &&
                      now_ms - session.last_interaction_ms >= kPauseMs;
  if (!pauses && now_ms - *report.outdated_ms < kPatienceMs) return;
  connection.close_gracefully();
  report.closed_ms = now_ms;
}

}  // namespace capstan
