#include "server/table/gather.h"

#include <algorithm>
#include <charconv>

#include "base/check.h"
#include "base/random.h"
#include "formats/protocol/error_table.h"
#include "resp/number.h"
#include "resp/reply_items.h"
#include "resp/writer.h"
#include "server/table/request_guard.h"

namespace capstan {
namespace {

// A SCAN cursor: 14 bits of slot, then 39 bits of hash (lmdb_store::KeyScanner::scan).
constexpr unsigned kHashBits = 39;

// The header line at the front: its number, and its length with the line end.
struct Header {
  int64_t number = 0;
  size_t size = 0;
};
Header header_of(std::string_view bytes) {
  const size_t end = bytes.find("\r\n");
  CHECK(end != std::string_view::npos);
  Header header{0, end + 2};
  std::from_chars(bytes.data() + 1, bytes.data() + end, header.number);
  return header;
}

// An error without an effect must not hide that another part may have had one, or has missed its quorum.
std::pair<ErrorClass::Effect, bool> rank_of_error(std::string_view reply) {
  const ErrorClass& error = classify_reply(reply);
  return {error.effect, error.cause == ErrorClass::Cause::kQuorum};
}

}  // namespace

std::string continue_cursor(SlotRange slots, std::string_view reply) {
  constexpr std::string_view kFinished = "*2\r\n$1\r\n0\r\n";
  if (slots.end == kSlots || !reply.starts_with(kFinished)) return std::string(reply);
  const std::string cursor = std::to_string(uint64_t{slots.end} << kHashBits);
  return "*2\r\n$" + std::to_string(cursor.size()) + "\r\n" + cursor + "\r\n" +
         std::string(reply.substr(kFinished.size()));
}

std::optional<Slot> slot_of_cursor(std::string_view cursor) {
  uint64_t position = 0;
  const auto [end, error] = std::from_chars(cursor.data(), cursor.data() + cursor.size(), position);
  if (error != std::errc() || end != cursor.data() + cursor.size()) return std::nullopt;
  const uint64_t slot = position >> kHashBits;
  if (slot >= kSlots) return std::nullopt;
  return static_cast<Slot>(slot);
}

bool Gather::add(uint32_t part, std::string_view reply, uint64_t weight) {
  CHECK(waiting_ > 0 && replies_[part].bytes.empty());
  bytes_ += reply.size();
  if (rules_ != nullptr && !is_too_large()) check_size();
  if (!is_too_large()) replies_[part].bytes = reply;
  replies_[part].weight = weight;
  return --waiting_ == 0;
}

void Gather::check_size() {
  const uint64_t needed_bytes = bytes_ * copies_of_reply(*rules_, kThroughTask | kJoined);
  const uint64_t room_bytes = bytes_ + bytes_ / 8;  // in the connection's buffer
  if (needed_bytes > rules_->limit.bytes) {
    refusal_ = rules_->limit.error(needed_bytes);
  } else if (room_bytes > rules_->max_reply_bytes && client_limit_bytes_ < resp::Writer::kNoLimit) {
    refusal_ = RequestLimit{rules_->max_reply_bytes}.error(room_bytes);
  } else {
    return;
  }
  for (PartReply& reply : replies_) std::string().swap(reply.bytes);
}

void Gather::write(resp::OutputBuffer& out) const {
  CHECK(waiting_ == 0);
  if (is_too_large()) return resp::Writer(out, resp::Protocol::kResp2).error(refusal_);
  const PartReply* error = nullptr;
  for (const PartReply& reply : replies_) {
    if (reply.bytes[0] != '-' && join_ == Join::kAnySuccess) return out.append(reply.bytes);
    if (reply.bytes[0] != '-') continue;
    if (error == nullptr || rank_of_error(reply.bytes) > rank_of_error(error->bytes)) error = &reply;
  }
  if (error != nullptr) return out.append(error->bytes);
  switch (join_) {
    case Join::kSum:
      return write_sum(out);
    case Join::kOk:
      return out.append(resp::kOk);
    case Join::kArray:
      return write_array(out);
    case Join::kConcat:
      return write_concat(out);
    case Join::kPick:
      return write_pick(out);
    case Join::kCursor:
      return out.append(continue_cursor(scanned_, replies_[0].bytes));
    case Join::kFirstShard:
      return out.append(replies_[0].bytes);
    case Join::kAnd:
      return write_and(out);
    case Join::kAnySuccess:
    case Join::kNone:
      break;
  }
  CHECK(false);
}

void Gather::write_sum(resp::OutputBuffer& out) const {
  int64_t sum = 0;
  for (const PartReply& reply : replies_) sum += header_of(reply.bytes).number;
  resp::Writer(out, resp::Protocol::kResp2).integer(sum);
}

// The replies differ only in the digits 0 and 1.
void Gather::write_and(resp::OutputBuffer& out) const {
  std::string all = replies_[0].bytes;
  for (const PartReply& reply : replies_) {
    for (size_t i = 0; i < std::min(all.size(), reply.bytes.size()); ++i) all[i] = std::min(all[i], reply.bytes[i]);
  }
  out.append(all);
}

void Gather::write_array(resp::OutputBuffer& out) const {
  std::vector<std::string_view> elements;
  for (const PartReply& reply : replies_) {
    std::string_view rest = reply.bytes;
    rest.remove_prefix(header_of(rest).size);
    for (const uint32_t key : reply.keys) {
      const size_t length = resp::first_reply(rest).bytes.size();
      if (elements.size() <= key) elements.resize(key + 1);
      elements[key] = rest.substr(0, length);
      rest.remove_prefix(length);
    }
  }
  resp::Writer(out, resp::Protocol::kResp2).array(elements.size());
  for (const std::string_view element : elements) out.append(element);
}

void Gather::write_concat(resp::OutputBuffer& out) const {
  int64_t count = 0;
  for (const PartReply& reply : replies_) count += header_of(reply.bytes).number;
  resp::Writer(out, resp::Protocol::kResp2).array(static_cast<size_t>(count));
  for (const PartReply& reply : replies_) {
    out.append(std::string_view(reply.bytes).substr(header_of(reply.bytes).size));
  }
}

void Gather::write_pick(resp::OutputBuffer& out) const {
  uint64_t total = 0;
  for (const PartReply& reply : replies_)
    total += resp::first_reply(reply.bytes).is_null ? 0 : std::max<uint64_t>(reply.weight, 1);
  if (total == 0) return out.append(replies_[0].bytes);
  uint64_t at = Random(random_).below(total);
  for (const PartReply& reply : replies_) {
    const uint64_t weight = resp::first_reply(reply.bytes).is_null ? 0 : std::max<uint64_t>(reply.weight, 1);
    if (at < weight) return out.append(reply.bytes);
    at -= weight;
  }
  CHECK(false);
}

}  // namespace capstan
