// A receipt holds the reply to a forwarded call. Receipts follow the record in a Raft entry, so a reply and its effect
// are kept or lost together (docs/model.md, "Lost calls"). lmdb-store/FORMAT.md has the grammar.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <optional>
#include <string>
#include <vector>

#include "consensus/log.h"
#include "server/execution/task.h"

namespace capstan {

enum class ReceiptMutant : uint8_t {
  kNone,
  kIgnoresReceipts,
  kPublishesWithoutRecord,
  kIgnoresTerms,
  kPassesEarlierCopies,
  kTrustsUncommittedReceipts,
  kOmitsEarlierReplies,
  kIgnoresHashes,
  kKeepsRepeatedEffects,
  kAnswersOutOfOrder,
  kDecidesElsewhere,
  kSkipsCommits,
  kGuessesBeyondLog,
  kReportsHeldCalls,
  kReportsNothing,
  kDropsMessages,
  kRepeatsMessages,
};

// A receipt has this in place of a write's large reply.
inline constexpr std::string_view kOmittedReply =
    "-ERR the command was executed, but its large reply was lost in a failover\r\n";

// A receipt has only the hash of a large reply without an effect. The hash is never 0.
uint64_t hash_reply(std::string_view reply);
std::string hashed_reply(std::string_view reply);
// Returns 0 unless `reply` comes from hashed_reply().
uint64_t hash_in(std::string_view reply);

struct Receipt {
  uint64_t caller = 0;  // these two are from the CallTicket
  uint64_t number = 0;
  std::string_view reply;
  bool aborted = false;                 // EXEC found a watched key changed
  std::vector<size_t> reply_ends = {};  // of EXEC or a run
  std::vector<ShardId> shards = {};     // of a transaction with locks; otherwise empty
  TransactionId transaction = {};

  void encode(Encoder& out) const;
  static Receipt decode(Decoder& in);
};

// Gives the events their ids, and appends them to the receipts of their entry. It does neither if they are very large.
// `number` rises with each use of the stream, from 1 on.
void log_events(std::span<Event> events, uint64_t stream, uint64_t number, std::string& receipts);
void log_events(std::span<Event> events, const TransactionId& transaction, std::string& receipts);

// Finds receipts in a leader's log. It reads each entry once, and is valid for one term.
class ReceiptIndex {
 public:
  struct Finding {
    std::optional<Receipt> receipt;  // it views the log
    consensus::Index index = 0;      // these three are of the receipt's entry
    Hlc time;
    std::vector<Event> events = {};
    bool is_overtaken = false;  // a later call of the connection has a receipt
    bool is_complete = false;   // the log still has every entry that could hold the receipt
  };

  Finding find(const consensus::Log& log, LogId id, const CallTicket& ticket);

 private:
  struct Position {
    uint64_t number;
    consensus::Index index;
  };

  std::vector<Receipt> read_entry(const consensus::Log& log, LogId id, consensus::Index index);

  absl::flat_hash_map<uint64_t, std::vector<Position>> by_caller_;
  consensus::Index first_ = 0;  // the entries from here and before end_ have been read
  consensus::Index end_ = 0;
  Record record_;
};

}  // namespace capstan
