#include "server/eval/transaction_rows.h"

#include "lmdb-store/rows/row_key.h"

namespace capstan {
namespace {

constexpr std::string_view kTransactionTag = "{t}";

enum class RangeKind : uint8_t { kEverything = 0, kDatabase = 1, kKey = 2 };

void encode_range(const PreparedRow::LockedRange& range, Encoder& out) {
  const RangeKind kind = range.name ? RangeKind::kKey : range.database ? RangeKind::kDatabase : RangeKind::kEverything;
  out.u8(static_cast<uint8_t>(kind));
  if (range.database) out.u8(*range.database);
  if (range.name) out.bytes(*range.name);
}

PreparedRow::LockedRange decode_range(Decoder& in) {
  PreparedRow::LockedRange range;
  const auto kind = static_cast<RangeKind>(in.u8());
  if (kind > RangeKind::kKey) in.fail();
  if (kind != RangeKind::kEverything) range.database = in.u8();
  if (kind == RangeKind::kKey) range.name = in.bytes();
  return range;
}

}  // namespace

void TransactionId::encode(Encoder& out) const {
  out.varint(home);
  out.u64(process);
  out.varint(number);
}

TransactionId TransactionId::decode(Decoder& in) { return {static_cast<ShardId>(in.varint()), in.u64(), in.varint()}; }

std::string TransactionId::to_string() const {
  return std::to_string(home) + '-' + std::to_string(process >> 32) + '-' + std::to_string(number);
}

std::string TransactionRowName::encode() const {
  std::string name(kTransactionTag);
  name += static_cast<char>(kind);
  Encoder out(name);
  id.encode(out);
  return name;
}

std::optional<TransactionRowName> TransactionRowName::decode(std::string_view name) {
  if (!name.starts_with(kTransactionTag)) return std::nullopt;
  Decoder in(name.substr(kTransactionTag.size()));
  const TransactionRowName row{static_cast<Kind>(in.u8()), TransactionId::decode(in)};
  return in.done() && (row.kind == Kind::kPrepared || row.kind == Kind::kDecision) ? std::optional(row) : std::nullopt;
}

std::vector<TransactionRowName> transaction_rows(lmdb_store::Keyspace& keyspace) {
  std::vector<TransactionRowName> rows;
  if (!has_transaction_rows(keyspace)) return rows;
  std::vector<lmdb_store::ScannedKey> keys;
  uint64_t next = 0;
  keyspace.scanner().scan(kSystemDatabase, 0, SIZE_MAX, lmdb_store::kEverything, keys, next);
  for (const lmdb_store::ScannedKey& key : keys) {
    if (const std::optional<TransactionRowName> row = TransactionRowName::decode(key.name)) rows.push_back(*row);
  }
  return rows;
}

std::string PreparedRow::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u64(prepared_at.value);
  out.varint(locks.size());
  for (const LockedRange& range : locks) encode_range(range, out);
  out.u64(log.value);
  out.raw(record);
  return bytes;
}

std::optional<PreparedRow> PreparedRow::decode(std::string_view bytes) {
  Decoder in(bytes);
  PreparedRow row;
  row.prepared_at.value = in.u64();
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) row.locks.push_back(decode_range(in));
  row.log.value = in.u64();
  row.record = in.rest();
  return in.ok() ? std::optional(std::move(row)) : std::nullopt;
}

std::string DecisionRow::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u64(committed_at.value);
  for (const ShardId shard : participants) out.varint(shard);
  return bytes;
}

std::optional<DecisionRow> DecisionRow::decode(std::string_view bytes) {
  Decoder in(bytes);
  DecisionRow row;
  row.committed_at.value = in.u64();
  while (in.remaining() > 0) row.participants.push_back(static_cast<ShardId>(in.varint()));
  return in.ok() ? std::optional(std::move(row)) : std::nullopt;
}

}  // namespace capstan
