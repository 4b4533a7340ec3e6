// Finds the receipts of lost calls in a Raft log, and stores events and hashes in receipts.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <optional>
#include <string>
#include <vector>

#include "consensus/log.h"
#include "server/execution/task.h"
#include "server/replication/receipt.h"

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
  kIgnoresWrittenKeys,
  kTakesAnyTtlForRenewal,
  kDestroysUnloggedReplies,
  kKeepsCallsOfLostLink,
};

// A receipt has this in place of a write's large reply.
inline constexpr std::string_view kOmittedReply =
    "-ERR the command was executed, but its large reply was lost in a failover\r\n";

// A receipt has only the hash of a large reply without an effect. The hash is never 0.
uint64_t hash_reply(std::string_view reply);
std::string hashed_reply(std::string_view reply);
// Returns 0 unless `reply` comes from hashed_reply().
uint64_t hash_in(std::string_view reply);

// Gives the events their ids, and appends them to the receipts of their entry. It does neither if they are very large.
// `number` rises with each use of the stream, from 1 on.
void log_events(std::span<Event> events, uint64_t stream, uint64_t number, std::string& receipts);
void log_events(std::span<Event> events, const TransactionId& transaction, std::string& receipts);
// Gives the logged events of a transaction their ids again.
void give_ids(std::span<Event> events, const TransactionId& transaction);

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
