#include "server/commands/admin/cluster/transaction_list.h"

#include "server/admin/node_report.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"

namespace capstan {
namespace {

void write_transaction_entry(const TransactionEntry& entry, resp::Writer& writer) {
  writer.map(6);
  writer.bulk("id");
  entry.id.empty() ? writer.null() : writer.bulk(entry.id);
  write_entry(writer, "role", entry.role);
  write_entry(writer, "shard", entry.shard);
  write_entry(writer, "state", entry.state);
  write_entry(writer, "age-ms", entry.age_ms);
  write_entry(writer, "waiting-for", entry.waiting_for);
}

}  // namespace

Outcome capstan_transactions(Call& call) {
  const LaterReply later(*call.session);
  gather_report(worker_of(*call.session), {.transactions = true}, [later](const NodeReport& report) {
    later.compose([&](resp::Writer& writer) {
      writer.array(report.transactions.size());
      for (const TransactionEntry& entry : report.transactions) write_transaction_entry(entry, writer);
    });
  });
  return Outcome::kLater;
}

}  // namespace capstan
