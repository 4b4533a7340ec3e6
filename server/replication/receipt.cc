#include "server/replication/receipt.h"

#include "resp/writer.h"

namespace capstan {
namespace {

constexpr uint8_t kReceiptIsOk = 1;
constexpr uint8_t kReceiptAborted = 2;
constexpr uint8_t kReceiptHasEnds = 4;
constexpr uint8_t kReceiptHasShards = 8;
constexpr uint8_t kReceiptIsLarge = 16;

template <typename Number>
void encode_numbers(const std::vector<Number>& numbers, Encoder& out) {
  out.varint(numbers.size());
  for (const Number number : numbers) out.varint(number);
}

template <typename Number>
void decode_numbers(Decoder& in, std::vector<Number>& numbers) {
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) numbers.push_back(static_cast<Number>(in.varint()));
}

// Calls f(bytes, is_large).
template <typename F>
void for_each_receipt(std::string_view receipts, F f) {
  for (Decoder in(receipts); in.ok() && in.remaining() > 0;) {
    const std::string_view rest = receipts.substr(receipts.size() - in.remaining());
    const bool is_large = Receipt::decode(in).is_large;
    f(rest.substr(0, rest.size() - in.remaining()), is_large);
  }
}

}  // namespace

void Receipt::encode(Encoder& out) const {
  const bool is_ok = reply == resp::kOk;
  out.u64(caller);
  out.varint(number);
  out.u8((is_ok ? kReceiptIsOk : 0) | (aborted ? kReceiptAborted : 0) | (reply_ends.empty() ? 0 : kReceiptHasEnds) |
         (shards.empty() ? 0 : kReceiptHasShards) | (is_large ? kReceiptIsLarge : 0));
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
  receipt.is_large = (flags & kReceiptIsLarge) != 0;
  receipt.aborted = (flags & kReceiptAborted) != 0;
  if ((flags & kReceiptHasEnds) != 0) decode_numbers(in, receipt.reply_ends);
  if ((flags & kReceiptHasShards) == 0) return receipt;
  decode_numbers(in, receipt.shards);
  receipt.transaction = TransactionId::decode(in);
  return receipt;
}

void LargeReceipts::note_applied(consensus::Index index, std::string_view receipts) {
  size_t large = 0;
  for_each_receipt(receipts, [&large](std::string_view each, bool is_large) { large += is_large ? each.size() : 0; });
  if (large > 0) entries_.push_back({index, receipts.size(), large});
  bytes_ += large;
}

std::vector<consensus::Log::Shortened> LargeReceipts::drop_oldest(const consensus::Log& log, uint64_t max_bytes) {
  if (bytes_ > max_bytes) max_bytes -= max_bytes / 16;  // in batches, because the log copies whole blocks
  std::vector<consensus::Log::Shortened> shortened;
  for (; !entries_.empty() && (bytes_ > max_bytes || entries_.front().index < log.first()); entries_.pop_front()) {
    const Sizes& oldest = entries_.front();
    bytes_ -= oldest.large_receipts;
    if (oldest.index < log.first()) continue;
    const std::string_view entry = log.entry(oldest.index).record;
    std::string kept(entry.substr(0, entry.size() - oldest.all_receipts));
    for_each_receipt(entry.substr(kept.size()), [&kept](std::string_view each, bool is_large) {
      if (!is_large) kept += each;
    });
    shortened.push_back({oldest.index, std::move(kept)});
  }
  return shortened;
}

}  // namespace capstan
