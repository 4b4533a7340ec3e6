// A receipt holds the reply to a forwarded call. Receipts follow the record in a Raft entry, so a reply and its effect
// are kept or lost together (docs/internals/model.md, "Lost calls"). lmdb-store/FORMAT.md has the grammar.
#pragma once

#include <deque>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "consensus/log.h"
#include "server/eval/transaction_rows.h"

namespace capstan {

struct Receipt {
  uint64_t caller = 0;  // these two are from the CallTicket
  uint64_t number = 0;
  std::string_view reply;
  bool aborted = false;                 // EXEC found a watched key changed
  std::vector<size_t> reply_ends = {};  // of EXEC or a run
  std::vector<ShardId> shards = {};     // of a transaction with locks; otherwise empty
  TransactionId transaction = {};
  bool is_large = false;  // the call also has an earlier, short receipt, so a replica may drop this one

  void encode(Encoder& out) const;
  static Receipt decode(Decoder& in);
};

// Tracks the large receipts of applied entries. They have their own memory limit, so they push no entry out of the log.
class LargeReceipts {
 public:
  // `receipts` are the entry's bytes after the record.
  void note_applied(consensus::Index index, std::string_view receipts);
  // Forgets compacted entries. Above `max_bytes`, returns the oldest entries without their large receipts.
  std::vector<consensus::Log::Shortened> drop_oldest(const consensus::Log& log, uint64_t max_bytes);
  uint64_t bytes() const { return bytes_; }

 private:
  struct Sizes {
    consensus::Index index;
    size_t all_receipts;
    size_t large_receipts;
  };

  std::deque<Sizes> entries_;
  uint64_t bytes_ = 0;
};

}  // namespace capstan
