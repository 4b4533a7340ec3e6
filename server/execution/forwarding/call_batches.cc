#include "server/execution/forwarding/call_batches.h"

#include <array>
#include <utility>

#include "server/table/arity.h"
#include "server/table/command_info.h"

namespace capstan {
namespace {

// A larger value is not worth copying once more.
constexpr size_t kMaxItemBytes = 4096;
constexpr size_t kMaxItemArguments = 256;
constexpr uint8_t kBatchNoTouch = 1;
constexpr uint8_t kBatchHasTickets = 2;
constexpr uint8_t kBatchHasDefaultTimeout = 4;
constexpr uint8_t kBatchHasOptionalRead = 8;

// Encodes on the stack, because appending each field to a string costs three times as much. The limits above, and the
// shortness of command names, bound what it is given.
class FieldWriter {  // NOLINT(cppcoreguidelines-pro-type-member-init): bytes_ is written before it is read
 public:
  void u8(uint8_t value) { bytes_[size_++] = static_cast<char>(value); }
  void u64(uint64_t value) {
    store_le(&bytes_[size_], value);
    size_ += sizeof value;
  }
  void varint(uint64_t value) { size_ = static_cast<size_t>(store_varint(&bytes_[size_], value) - bytes_.data()); }
  void bytes(std::string_view text) {
    varint(text.size());
    size_ += text.copy(&bytes_[size_], text.size());
  }
  void move_to(Encoder& out) { out.raw({bytes_.data(), std::exchange(size_, 0)}); }

 private:
  std::array<char, kMaxItemBytes + kMaxItemArguments * kMaxVarintBytes> bytes_;
  size_t size_ = 0;
};

// Whether encode_call() would write an option that no batch has.
bool needs_own_message(const Task& task) {
  return task.consistency.needs_task() || task.caller || task.spans || task.has_blocked() ||
         task.blocking->probe_waited_ms || task.spanning->earlier_writes || task.ticket.is_lost;
}

bool needs_batch_options(const Task& task) {
  return task.consistency.write.is_set() || task.consistency.read.is_set() || task.freshness.seen ||
         task.freshness.chain != 0 || task.invokes_script();
}

Quorum read_batch_quorum(Decoder& in) {
  const Quorum quorum{static_cast<Quorum::Kind>(in.u8()), static_cast<uint32_t>(in.varint())};
  if (quorum.kind > Quorum::Kind::kEachQuorum) in.fail();
  return quorum;
}

// Writes the part of the head that every batch has.
void write_call_head(const PlainCall& call, FieldWriter& fields) {
  fields.u8(static_cast<uint8_t>(call.consistency.level));
  fields.u8(static_cast<uint8_t>(call.origin.protocol));
  fields.u8(call.origin.database);
  fields.u8((call.origin.options.no_touch ? kBatchNoTouch : 0) | (call.ticket.number != 0 ? kBatchHasTickets : 0) |
            (call.consistency.has_default_timeout ? kBatchHasDefaultTimeout : 0) |
            (call.consistency.read_use == ReadUse::kOptional ? kBatchHasOptionalRead : 0));
  fields.varint(static_cast<uint64_t>(call.consistency.timeout_ms));
  fields.varint(call.origin.max_reply_bytes);
  if (call.ticket.number == 0) return;
  fields.varint(call.ticket.term);
  fields.u64(call.ticket.caller - call.origin.reply_to.client);
}

void write_call_item(uint64_t id, const PlainCall& call, FieldWriter& fields) {
  fields.u64(id);
  fields.varint(call.origin.reply_to.client);
  if (call.ticket.number != 0) fields.varint(2 * call.ticket.number + (call.ticket.follows_calls ? 1 : 0));
  call.spec.container == nullptr ? fields.bytes(call.spec.name) : fields.bytes(command_full_name(call.spec));
  fields.varint(call.words.size());
  for (const std::string_view argument : call.words) fields.bytes(argument);
}

void write_answer_item(uint64_t id, uint64_t weight, std::string_view reply, Encoder& item) {
  FieldWriter fields;
  fields.u64(id);
  fields.varint(weight);
  fields.bytes(reply);
  fields.move_to(item);
}

}  // namespace

// Release 0.8 takes an item for the previous command if its name is that command's own word. So a subcommand such as
// SCRIPT EXISTS stays out. No subcommand with keys has the word of a command that is forwarded.
bool fits_in_batch(const CommandSpec& spec, std::span<const std::string_view> words) {
  if (words.size() > kMaxItemArguments) return false;
  size_t bytes = 0;
  for (const std::string_view word : words) bytes += word.size();
  return bytes <= kMaxItemBytes && (spec.container == nullptr || has_keys(spec));
}

void batch_call(uint64_t id, const PlainCall& call, MessageBuffer& out) {
  FieldWriter fields;
  Encoder item = out.add_item(kCallsMessage, call.shard, [&](Encoder& head) {
    write_call_head(call, fields);
    fields.move_to(head);
  });
  write_call_item(id, call, fields);
  fields.move_to(item);
}

bool batch_call(uint64_t id, const Task& task, MessageBuffer& out) {
  if (task.as<OwnedArguments>() == nullptr || !fits_in_batch(*task.spec, task.words()) || needs_own_message(task))
    return false;
  const bool has_options = needs_batch_options(task);
  const PlainCall call{task, task.shard, task.consistency, task.ticket, *task.spec, task.words()};
  FieldWriter fields;
  Encoder item = out.add_item(kCallsMessage, task.shard, [&](Encoder& head) {
    write_call_head(call, fields);
    if (!has_options) return fields.move_to(head);
    fields.u8(task.options.confined || !task.invokes_script() ? 1 : 0);
    for (const Quorum& quorum : {task.consistency.write, task.consistency.read}) {
      fields.u8(static_cast<uint8_t>(quorum.kind));
      fields.varint(quorum.number);
    }
    fields.move_to(head);
  });
  write_call_item(id, call, fields);
  if (has_options) {
    fields.varint(task.freshness.chain);
    fields.u8(task.freshness.seen ? 1 : 0);
  }
  fields.move_to(item);
  if (task.freshness.seen) task.freshness.seen->encode(item);
  return true;
}

CallBatchReader::CallBatchReader(std::span<const std::string_view> message) {
  WordReader words(message);
  words.take(2);
  shard_ = words.number<ShardId>();
  Decoder head(words.next());
  items_ = Decoder(words.next());
  const uint8_t level = head.u8();
  const uint8_t protocol = head.u8();
  origin_.database = head.u8();
  const uint8_t flags = head.u8();
  origin_.options.no_touch = (flags & kBatchNoTouch) != 0;
  consistency_.has_default_timeout = (flags & kBatchHasDefaultTimeout) != 0;
  if ((flags & kBatchHasOptionalRead) != 0) consistency_.read_use = ReadUse::kOptional;
  consistency_.timeout_ms = static_cast<int64_t>(head.varint());
  origin_.max_reply_bytes = std::min<uint64_t>(head.varint(), resp::Writer::kNoLimit);
  if ((flags & kBatchHasTickets) != 0) {
    ticket_.term = head.varint();
    ticket_.caller = head.u64();
    if (ticket_.term == 0 || level != static_cast<uint8_t>(Level::kStrong)) head.fail();
  }
  has_options_ = head.remaining() > 0;
  origin_.options.confined = !has_options_ || head.u8() != 0;
  if (has_options_) {
    consistency_.write = read_batch_quorum(head);
    consistency_.read = read_batch_quorum(head);
  }
  if (!words.ok() || !head.done() || level > static_cast<uint8_t>(Level::kLocal) || (protocol != 2 && protocol != 3) ||
      origin_.database >= kUserDatabases || consistency_.timeout_ms < 0) {
    items_.fail();
    return;
  }
  consistency_.level = static_cast<Level>(level);
  origin_.protocol = static_cast<resp::Protocol>(protocol);
}

std::unique_ptr<Task> CallBatchReader::next() {
  if (items_.remaining() == 0) return nullptr;
  origin_.reply_to.place = items_.u64();
  origin_.reply_to.client = items_.varint();
  const uint64_t ticket = ticket_.term != 0 ? items_.varint() : 0;
  const std::string_view name = items_.bytes();
  const uint64_t count = items_.varint();
  if (count > kMaxItemArguments) items_.fail();
  arguments_.clear();
  while (items_.ok() && arguments_.size() < count) arguments_.push_back(items_.bytes());
  if (!items_.ok()) return nullptr;
  if (std::exchange(name_, name) != name || spec_ == nullptr || !arity_fits(*spec_, count))
    spec_ = find_forwarded_command(name, count);
  auto task = std::make_unique_for_overwrite<Task>();
  static_cast<RequestOrigin&>(*task) = origin_;
  static_cast<BasicConsistency&>(task->consistency) = consistency_;
  task->shard = shard_;
  task->spec = spec_;
  task->ticket = {ticket_.caller + origin_.reply_to.client, ticket / 2, ticket_.term};
  task->ticket.follows_calls = ticket % 2 != 0;
  task->payload.emplace<OwnedArguments>(arguments_);
  task->remote.emplace().batched = true;
  if (!has_options_) return task;
  task->remote->has_options = true;
  task->freshness.chain = items_.varint();
  if (items_.u8() != 0) task->freshness.seen = Clock::decode(items_);
  return items_.ok() ? std::move(task) : nullptr;
}

bool batch_answer(const Task& task, std::string_view reply, uint64_t weight, const Clock& seen, MessageBuffer& out) {
  if (!task.remote->batched || !task.spanning->positions.empty() || reply.size() > kMaxItemBytes) return false;
  const uint64_t id = task.reply_to.place;
  Encoder item = out.add_item(kAnswersMessage, calling_worker(id), [&](Encoder& head) {
    if (!task.remote->has_options) seen.encode(head);
  });
  write_answer_item(id, weight, reply, item);
  if (task.remote->has_options) seen.encode(item);
  return true;
}

void batch_answers(uint64_t first_id, const FollowingReplies& replies, uint64_t weight, const Clock& seen,
                   MessageBuffer& out) {
  static_assert(FollowingReplies::kMaxBytes <= kMaxItemBytes);
  Encoder items = out.add_item(kAnswersMessage, calling_worker(first_id), [&](Encoder& head) { seen.encode(head); });
  replies.for_each(first_id,
                   [&](uint64_t id, std::string_view reply, bool) { write_answer_item(id, weight, reply, items); });
}

Result<> read_answers(std::span<const std::string_view> message, absl::FunctionRef<void(const Answer&)> take) {
  WordReader words(message);
  words.take(3);
  Answer answer;
  Decoder head(words.next());
  const bool shares_clock = head.remaining() > 0;
  if (shares_clock) answer.seen = Clock::decode(head);
  Decoder items(words.next());
  if (!head.done()) items.fail();
  while (words.ok() && items.remaining() > 0) {
    answer.id = items.u64();
    answer.weight = items.varint();
    answer.reply = items.bytes();
    if (!shares_clock) answer.seen = Clock::decode(items);
    if (items.ok()) take(answer);
  }
  if (!words.ok() || !items.ok()) return Error{ErrorCode::kInvalid, "malformed batch of answers"};
  return {};
}

}  // namespace capstan
