#include "server/shard/transactions/branch_messages.h"

#include <algorithm>

#include "server/shard/transactions/branch_commands.h"
#include "server/table/arity.h"
#include "server/table/call.h"

namespace capstan {
namespace {

constexpr uint8_t kHeaderNoTouch = 1;
constexpr uint8_t kHeaderIsRun = 2 | 8;  // both bits, or neither
constexpr uint8_t kHeaderInSlices = 4;
constexpr uint8_t kCallFromScript = 1;
constexpr uint8_t kCallExports = 2;
constexpr uint8_t kRequestPrepares = 1;
constexpr uint8_t kRequestSeals = 2;
constexpr uint8_t kRequestKeepsLocks = 4;
constexpr uint8_t kReplyWrites = 1;
constexpr uint8_t kReplyHasWindow = 2;
constexpr uint8_t kReplyUnfinished = 4;
constexpr uint8_t kReplyNeedsSealing = 8;
constexpr uint8_t kReplyWasSliced = 16;
constexpr uint8_t kReplyHasEvents = 32;

void encode_branch_call(const BranchCall& call, Encoder& out) {
  out.bytes(is_branch_command(*call.spec) ? std::string(call.spec->name) : command_full_name(*call.spec));
  out.u8(call.database);
  out.u8(static_cast<uint8_t>(call.protocol));
  out.u8((call.from_script ? kCallFromScript : 0) | (call.exports ? kCallExports : 0));
  if (call.exports) {
    out.varint(call.exports->position);
    out.u8(call.exports->database);
  }
  out.varint(call.arguments.words().size());
  for (const std::string_view word : call.arguments.words()) out.bytes(word);
  out.varint(call.guests.size());
  for (const GuestKey& guest : call.guests) {
    out.bytes(guest.name);
    out.bytes(guest.copy);
  }
}

bool is_valid_call(const BranchCall& call, bool in_run) {
  if (call.spec == nullptr || !arity_fits(*call.spec, call.arguments.words().size())) return false;
  if (call.exports &&
      (call.exports->position >= call.arguments.words().size() || call.exports->database >= kUserDatabases))
    return false;
  const bool locks_id = call.database == kSessionDatabase && call.spec == &kLockKeys;
  const bool has_its_database =
      names_id(*call.spec) ? call.database == kSessionDatabase : call.database < kUserDatabases || locks_id;
  return has_its_database && (runs_in_branch(*call.spec) || (in_run && call.spec->is(kInvokesScript))) &&
         (call.protocol == resp::Protocol::kResp2 || call.protocol == resp::Protocol::kResp3);
}

BranchCall decode_branch_call(Decoder& in, bool in_run) {
  BranchCall call;
  const std::string_view name = in.bytes();
  call.spec = find_branch_command(name);
  if (call.spec == nullptr) call.spec = find_by_full_name(name);
  call.database = in.u8();
  call.protocol = static_cast<resp::Protocol>(in.u8());
  const uint8_t flags = in.u8();
  call.from_script = (flags & kCallFromScript) != 0;
  if ((flags & kCallExports) != 0) call.exports = ExportedKey{in.varint(), in.u8()};
  std::vector<std::string_view> words;
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) words.push_back(in.bytes());
  call.arguments = OwnedArguments(words);
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left)
    call.guests.push_back({std::string(in.bytes()), std::string(in.bytes())});
  if (!is_valid_call(call, in_run)) in.fail();
  return call;
}

void encode_header(const TransactionHeader& header, Encoder& out) {
  header.id.encode(out);
  out.signed_varint(header.age.since_us);
  out.u64(header.age.tie_breaker);
  out.u64(header.timestamp.value);
  out.varint(header.max_reply_bytes);
  out.u8(header.is_batch ? 1 : 0);
  out.bytes(header.client_node);
  out.varint(header.client);
  out.varint(header.table_epoch);
  out.u8((header.options.no_touch ? kHeaderNoTouch : 0) | (header.is_run ? kHeaderIsRun : 0) |
         (header.in_slices ? kHeaderInSlices : 0));
}

TransactionHeader decode_header(Decoder& in) {
  TransactionHeader header{.id = TransactionId::decode(in),
                           .age = {in.signed_varint(), in.u64()},
                           .timestamp = Hlc{in.u64()},
                           .max_reply_bytes = std::min<uint64_t>(in.varint(), resp::Writer::kNoLimit),
                           .is_batch = in.u8() != 0,
                           .client_node = std::string(in.bytes()),
                           .client = in.varint(),
                           .table_epoch = in.varint()};
  const uint8_t flags = in.u8();
  header.options.no_touch = (flags & kHeaderNoTouch) != 0;
  header.is_run = (flags & kHeaderIsRun) != 0;
  header.in_slices = (flags & kHeaderInSlices) != 0;
  if (header.is_run && (flags & kHeaderIsRun) != kHeaderIsRun) in.fail();
  return header;
}

}  // namespace

void encode_events(std::span<const Event> events, Encoder& out) {
  for (const Event& event : events) {
    out.varint(static_cast<uint32_t>(event.event_class));
    out.u8(event.database);
    for (const std::string_view text : {event.name, std::string_view(event.key), std::string_view(event.message)})
      out.bytes(text);
  }
}

std::string take_events(std::vector<Event>& events) {
  std::string bytes;
  Encoder out(bytes);
  encode_events(events, out);
  events.clear();
  return bytes;
}

bool decode_events(std::string_view bytes, std::vector<Event>& out) {
  Decoder in(bytes);
  while (in.ok() && in.remaining() > 0) {
    out.push_back(
        {static_cast<EventClass>(in.varint()), in.u8(), in.bytes(), std::string(in.bytes()), std::string(in.bytes())});
  }
  return in.ok();
}

uint32_t BranchRequest::flags() const {
  uint32_t all = 0;
  for (const BranchCall& call : calls) all |= call.spec->flags;
  return all & ~kBlocking;
}

size_t BranchRequest::bytes() const {
  constexpr size_t kPerCall = 64;
  size_t total = 0;
  for (const BranchCall& call : calls) {
    total += kPerCall + call.arguments.bytes() + kMaxVarintBytes * call.arguments.words().size();
    for (const GuestKey& guest : call.guests) total += guest.name.size() + guest.copy.size() + 2 * kMaxVarintBytes;
  }
  return total;
}

void BranchRequest::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(kind));
  encode_header(header, out);
  out.varint(number);
  out.varint(calls.size());
  for (const BranchCall& call : calls) encode_branch_call(call, out);
  out.u8(denies_oom ? 1 : 0);
  out.u8((then_prepare ? kRequestPrepares : 0) | (seals ? kRequestSeals : 0) | (keeps_locks ? kRequestKeepsLocks : 0));
  out.u8(durable ? 1 : 0);
  out.u32(static_cast<uint32_t>(age_ms));
  out.u32(static_cast<uint32_t>(patience_ms));
  out.u64(commit_time.value);
  out.varint(participants.size());
  for (const ShardId shard : participants) out.varint(shard);
}

BranchRequest BranchRequest::decode(Decoder& in) {
  BranchRequest request;
  request.kind = static_cast<Kind>(in.u8());
  if (request.kind > Kind::kStatus) in.fail();
  request.header = decode_header(in);
  request.number = static_cast<uint32_t>(in.varint());
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left)
    request.calls.push_back(decode_branch_call(in, request.header.is_run));
  request.denies_oom = in.u8() != 0;
  const uint8_t ending = in.u8();
  request.then_prepare = (ending & kRequestPrepares) != 0;
  request.seals = (ending & kRequestSeals) != 0;
  request.keeps_locks = (ending & kRequestKeepsLocks) != 0;
  request.durable = in.u8() != 0;
  request.age_ms = in.u32();
  request.patience_ms = in.u32();
  request.commit_time.value = in.u64();
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left)
    request.participants.push_back(static_cast<ShardId>(in.varint()));
  return request;
}

std::string BranchReply::encode() const {
  std::string bytes = "+";
  Encoder out(bytes);
  const bool has_events = std::ranges::any_of(results, [](const CallResult& each) { return !each.events.empty(); });
  out.u8(static_cast<uint8_t>(status == Status::kReturned ? Status::kFailed : status));
  out.u8((writes ? kReplyWrites : 0) | (window ? kReplyHasWindow : 0) | (unfinished ? kReplyUnfinished : 0) |
         (needs_sealing ? kReplyNeedsSealing : 0) | (was_sliced ? kReplyWasSliced : 0) |
         (has_events ? kReplyHasEvents : 0));
  out.u64(time.value);
  out.u64(position.log.value);
  out.varint(position.number);
  out.bytes(status == Status::kReturned ? kRunReturnedError : error);
  if (window) {
    out.signed_varint(window->first_ms);
    out.signed_varint(window->last_ms);
  }
  for (const CallResult& result : results) {
    out.bytes(result.reply);
    out.varint(result.weight);
    out.varint(result.missing_keys.size());
    for (const std::string& key : result.missing_keys) out.bytes(key);
    if (has_events) out.bytes(result.events);
  }
  return bytes;
}

BranchReply BranchReply::decode(std::string_view bytes) {
  if (bytes.starts_with('-')) return failed(bytes.substr(1, bytes.size() - 3));
  Decoder in(bytes);
  if (in.u8() != '+') in.fail();
  const auto status = static_cast<Status>(in.u8());
  const uint8_t flags = in.u8();
  BranchReply reply{.status = status,
                    .writes = (flags & kReplyWrites) != 0,
                    .time = Hlc{in.u64()},
                    .position = {LogId{in.u64()}, in.varint()},
                    .error = std::string(in.bytes()),
                    .unfinished = (flags & kReplyUnfinished) != 0,
                    .needs_sealing = (flags & kReplyNeedsSealing) != 0,
                    .was_sliced = (flags & kReplyWasSliced) != 0};
  if ((flags & kReplyHasWindow) != 0) reply.window = TimeWindow{in.signed_varint(), in.signed_varint()};
  while (in.remaining() > 0) {
    CallResult& result = reply.results.emplace_back(CallResult{std::string(in.bytes()), in.varint()});
    for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) result.missing_keys.emplace_back(in.bytes());
    if ((flags & kReplyHasEvents) != 0) result.events = in.bytes();
    if (std::vector<Event> events; !decode_events(result.events, events)) in.fail();
    if (result.reply.empty() == result.missing_keys.empty()) in.fail();
  }
  if (!in.ok() || status > Status::kFailed) return failed(kMalformedReplyError);
  if (status == Status::kFailed && reply.error == kRunReturnedError) return {Status::kReturned};
  return reply;
}

}  // namespace capstan
