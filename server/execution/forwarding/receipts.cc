#include "server/execution/forwarding/receipts.h"

#include <algorithm>

#include "base/check.h"
#include "base/hash.h"

namespace capstan {
namespace {

constexpr char kHashPrefix = '\0';  // no RESP type has it

// Events are stored like a receipt without a number.
constexpr uint64_t kEventsNumber = 0;
constexpr size_t kMaxLoggedEventBytes = 1 << 20;

// An event takes more than two bytes, so its position stays below that of the next number.
void give_ids(std::span<Event> events, uint64_t stream, uint64_t number) {
  uint64_t position = number * kMaxLoggedEventBytes;
  for (Event& event : events) event.id = {stream, std::exchange(position, position + 2)};
}

uint64_t stream_of(const TransactionId& transaction) { return mix64(transaction.process, transaction.number); }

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
  log_events(events, stream_of(transaction), 1, receipts);
}

void give_ids(std::span<Event> events, const TransactionId& transaction) {
  give_ids(events, stream_of(transaction), 1);
}

uint64_t hash_reply(std::string_view reply) { return std::max<uint64_t>(hash64(reply), 1); }

std::string hashed_reply(std::string_view reply) {
  std::string bytes(1, kHashPrefix);
  Encoder(bytes).u64(hash_reply(reply));
  return bytes;
}

uint64_t hash_in(std::string_view reply) { return reply.starts_with(kHashPrefix) ? Decoder(reply.substr(1)).u64() : 0; }

std::vector<Receipt> ReceiptIndex::read_entry(const consensus::Log& log, LogId id, consensus::Index index) {
  Decoder in(log.entry(index).record);
  CHECK(decode_record_into(id, in, record_, kUnpackedElements), "a record of log R can be read");
  std::vector<Receipt> receipts;
  while (in.ok() && in.remaining() > 0) receipts.push_back(Receipt::decode(in));
  CHECK(in.ok(), "the receipts of an entry can be read");
  return receipts;
}

// A call's last receipt counts: it may have a large one too, or have been evaluated twice without an effect.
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
  bool is_carried = false;  // by a later write, whose events must not overtake those of the writes in between
  for (Receipt& each : read_entry(log, id, found.index)) {
    is_carried |= each.caller == ticket.caller && each.number > ticket.number;
    if (each.number == kEventsNumber && !is_carried) found.events = events_in(each);
    if (each.caller != ticket.caller || each.number != ticket.number) continue;
    // In a shared record, the events so far are those of earlier calls.
    if (!found.receipt) found.events.clear();
    found.receipt = std::move(each);
  }
  found.time = record_.hlc;
  return found;
}

}  // namespace capstan
