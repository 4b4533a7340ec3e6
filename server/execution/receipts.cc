#include "server/execution/receipts.h"

#include <algorithm>

#include "base/check.h"
#include "base/hash.h"

namespace capstan {
namespace {

constexpr char kHashPrefix = '\0';  // no RESP type has it
constexpr uint8_t kReceiptIsOk = 1;
constexpr uint8_t kReceiptAborted = 2;
constexpr uint8_t kReceiptHasEnds = 4;
constexpr uint8_t kReceiptHasShards = 8;

template <typename Number>
void encode_numbers(const std::vector<Number>& numbers, Encoder& out) {
  out.varint(numbers.size());
  for (const Number number : numbers) out.varint(number);
}

template <typename Number>
void decode_numbers(Decoder& in, std::vector<Number>& numbers) {
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) numbers.push_back(static_cast<Number>(in.varint()));
}

// They are stored like a receipt without a number.
constexpr uint64_t kEventsNumber = 0;
constexpr size_t kMaxLoggedEventBytes = 1 << 20;

// An event takes more than two bytes, so its position stays below that of the next number.
void give_ids(std::span<Event> events, uint64_t stream, uint64_t number) {
  uint64_t position = number * kMaxLoggedEventBytes;
  for (Event& event : events) event.id = {stream, std::exchange(position, position + 2)};
}

std::vector<Event> events_in(const Receipt& stored) {
  Decoder in(stored.reply);
  const uint64_t number = in.varint();
  std::vector<Event> events;
  CHECK(decode_events(in.rest(), events), "the events of an entry can be read");
  give_ids(events, stored.caller, number);
  return events;
}

}  // namespace

void log_events(std::span<Event> events, uint64_t stream, uint64_t number, std::string& receipts) {
  if (events.empty()) return;
  std::string bytes;
  Encoder encoded(bytes);
  encoded.varint(number);
  for (size_t i = 0; i < events.size(); ++i) {
    if (bytes.size() + events[i].key.size() + events[i].message.size() > kMaxLoggedEventBytes) return;
    encode_events(events.subspan(i, 1), encoded);
  }
  give_ids(events, stream, number);
  Encoder out(receipts);
  Receipt{stream, kEventsNumber, bytes}.encode(out);
}

void log_events(std::span<Event> events, const TransactionId& transaction, std::string& receipts) {
  log_events(events, mix64(transaction.process, transaction.number), 1, receipts);
}

uint64_t hash_reply(std::string_view reply) { return std::max<uint64_t>(hash64(reply), 1); }

std::string hashed_reply(std::string_view reply) {
  std::string bytes(1, kHashPrefix);
  Encoder(bytes).u64(hash_reply(reply));
  return bytes;
}

uint64_t hash_in(std::string_view reply) { return reply.starts_with(kHashPrefix) ? Decoder(reply.substr(1)).u64() : 0; }

void Receipt::encode(Encoder& out) const {
  const bool is_ok = reply == resp::kOk;
  out.u64(caller);
  out.varint(number);
  out.u8((is_ok ? kReceiptIsOk : 0) | (aborted ? kReceiptAborted : 0) | (reply_ends.empty() ? 0 : kReceiptHasEnds) |
         (shards.empty() ? 0 : kReceiptHasShards));
  if (!is_ok) out.bytes(reply);
  if (!reply_ends.empty()) encode_numbers(reply_ends, out);
  if (shards.empty()) return;
  encode_numbers(shards, out);
  transaction.encode(out);
}

Receipt Receipt::decode(Decoder& in) {
  Receipt receipt{in.u64(), in.varint()};
  const uint8_t flags = in.u8();
  receipt.reply = (flags & kReceiptIsOk) != 0 ? resp::kOk : in.bytes();
  receipt.aborted = (flags & kReceiptAborted) != 0;
  if ((flags & kReceiptHasEnds) != 0) decode_numbers(in, receipt.reply_ends);
  if ((flags & kReceiptHasShards) == 0) return receipt;
  decode_numbers(in, receipt.shards);
  receipt.transaction = TransactionId::decode(in);
  return receipt;
}

std::vector<Receipt> ReceiptIndex::read_entry(const consensus::Log& log, LogId id, consensus::Index index) {
  Decoder in(log.entry(index).record);
  CHECK(decode_record_into(id, in, record_, kUnpackedElements), "a record of log R can be read");
  std::vector<Receipt> receipts;
  while (in.ok() && in.remaining() > 0) receipts.push_back(Receipt::decode(in));
  CHECK(in.ok(), "the receipts of an entry can be read");
  return receipts;
}

// A call without an effect may have been evaluated twice. Its last receipt counts.
ReceiptIndex::Finding ReceiptIndex::find(const consensus::Log& log, LogId id, const CallTicket& ticket) {
  const auto add = [&](consensus::Index index) {
    for (const Receipt& each : read_entry(log, id, index)) by_caller_[each.caller].push_back({each.number, index});
  };
  if (end_ < log.first()) first_ = end_ = log.last() + 1;
  while (end_ <= log.last()) add(end_++);
  while (first_ - 1 > std::max(ticket.since, log.base()) && log.term_at(first_ - 1) >= ticket.since_term) add(--first_);

  Finding found{.is_complete = log.base() <= ticket.since || log.term_at(log.base()) < ticket.since_term};
  for (const auto& [number, index] : by_caller_[ticket.caller]) {
    if (number == ticket.number) found.index = std::max(found.index, index);
    found.is_overtaken |= number > ticket.number;
  }
  if (found.index < log.first()) return found;
  for (Receipt& each : read_entry(log, id, found.index)) {
    if (each.number == kEventsNumber) found.events = events_in(each);
    if (each.caller == ticket.caller && each.number == ticket.number) found.receipt = std::move(each);
  }
  found.time = record_.hlc;
  return found;
}

}  // namespace capstan
