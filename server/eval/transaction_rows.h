// What a shard stores about transactions across shards (lmdb-store/FORMAT.md, "Transactions"). Each row is a string in
// kSystemDatabase. All have one hash tag, so the statistics of one slot tell whether there are any.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/hlc.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

// Names one attempt of a transaction. A retry gets a new id.
struct TransactionId {
  ShardId home = 0;      // its leader coordinates, and its log has the decision
  uint64_t process = 0;  // random for each worker and start
  uint64_t number = 0;

  auto operator<=>(const TransactionId&) const = default;
  void encode(Encoder& out) const;
  static TransactionId decode(Decoder& in);
  // For people: "2-2671509930-17".
  std::string to_string() const;
};

struct TransactionRowName {
  enum class Kind : char { kPrepared = 'p', kDecision = 'd' };

  Kind kind = Kind::kPrepared;
  TransactionId id;

  std::string encode() const;
  // Returns nullopt for other keys of the database.
  static std::optional<TransactionRowName> decode(std::string_view name);
};

// The slot of the rows' hash tag.
inline constexpr Slot kTransactionSlot = 15891;

// In the applied state.
inline bool has_transaction_rows(const lmdb_store::Keyspace& keyspace) {
  return keyspace.slots().at(kSystemDatabase, kTransactionSlot).keys != 0;
}
// The names of the applied rows. May throw lmdb_store::DamagedData.
std::vector<TransactionRowName> transaction_rows(lmdb_store::Keyspace& keyspace);

// A participant's promise to commit. The record that applies or aborts the writes removes it.
struct PreparedRow {
  // A key, or without a name a database, or without either all databases.
  struct LockedRange {
    std::optional<Database> database;
    std::optional<std::string> name;
  };

  Hlc prepared_at;  // the commit time is later
  std::vector<LockedRange> locks;
  LogId log;
  std::string record;  // the encoded write set, with the timestamp and the context of its evaluation

  std::string encode() const;
  // nullopt: malformed.
  static std::optional<PreparedRow> decode(std::string_view bytes);
};

// The home shard's decision to commit. It is removed when all participants have applied their writes.
struct DecisionRow {
  Hlc committed_at;
  std::vector<ShardId> participants;  // that have prepared

  std::string encode() const;
  // nullopt: malformed.
  static std::optional<DecisionRow> decode(std::string_view bytes);
};

}  // namespace capstan
