#include "server/execution/call_batches.h"

#include "server/table/arity.h"

namespace capstan {
namespace {

// A larger value is not worth copying once more.
constexpr size_t kMaxItemBytes = 4096;
constexpr size_t kMaxItemArguments = 256;

// Whether encode_call() would write an option that the head of a batch lacks.
bool has_call_options(const Task& task) {
  const Consistency& level = task.consistency;
  return level.needs_task() || level.write.is_set() || level.read.is_set() || task.freshness.seen || task.caller ||
         task.spans || task.has_blocked() || task.blocking->probe_waited_ms || task.spanning->earlier_writes ||
         task.invokes_script();
}

}  // namespace

bool batch_call(uint64_t id, const Task& task, MessageBuffer& out) {
  const OwnedArguments* const arguments = task.as<OwnedArguments>();
  if (arguments == nullptr || arguments->bytes() > kMaxItemBytes || arguments->words().size() > kMaxItemArguments ||
      has_call_options(task) || container_of(*task.spec) != nullptr) {
    return false;
  }
  Encoder item = out.add_item(kCallsMessage, task.shard, [&task](Encoder& head) {
    head.u8(static_cast<uint8_t>(task.level()));
    head.u8(static_cast<uint8_t>(task.protocol));
    head.u8(task.database);
    head.u8(task.no_touch ? 1 : 0);
    head.varint(static_cast<uint64_t>(task.consistency.timeout_ms));
    head.varint(task.max_reply_bytes);
  });
  item.u64(id);
  item.varint(task.reply_to.client);
  item.bytes(task.spec->name);
  item.varint(arguments->words().size());
  for (const std::string_view argument : arguments->words()) item.bytes(argument);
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
  origin_.no_touch = head.u8() != 0;
  consistency_.timeout_ms = static_cast<int64_t>(head.varint());
  origin_.max_reply_bytes = std::min<uint64_t>(head.varint(), resp::Writer::kNoLimit);
  if (!words.ok() || !head.done() || level > static_cast<uint8_t>(Level::kLocal) || (protocol != 2 && protocol != 3) ||
      origin_.database >= kUserDatabases || consistency_.timeout_ms < 0) {
    items_.fail();
    return;
  }
  consistency_.level = static_cast<Level>(level);
  origin_.protocol = static_cast<resp::Protocol>(protocol);
  origin_.confined = true;
}

std::unique_ptr<Task> CallBatchReader::next() {
  if (items_.remaining() == 0) return nullptr;
  origin_.reply_to.place = items_.u64();
  origin_.reply_to.client = items_.varint();
  const std::string_view name = items_.bytes();
  const uint64_t count = items_.varint();
  if (count > kMaxItemArguments) items_.fail();
  arguments_.clear();
  while (items_.ok() && arguments_.size() < count) arguments_.push_back(items_.bytes());
  if (!items_.ok()) return nullptr;
  if (spec_ == nullptr || spec_->name != name || !arity_fits(*spec_, count))
    spec_ = find_forwarded_command(name, count);
  auto task = std::make_unique_for_overwrite<Task>();
  static_cast<RequestOrigin&>(*task) = origin_;
  static_cast<BasicConsistency&>(task->consistency) = consistency_;
  task->shard = shard_;
  task->spec = spec_;
  task->payload.emplace<OwnedArguments>(arguments_);
  task->remote.emplace().batched = true;
  return task;
}

bool batch_answer(const Task& task, std::string_view reply, uint64_t weight, const Clock& seen, MessageBuffer& out) {
  if (!task.remote->batched || !task.spanning->positions.empty() || reply.size() > kMaxItemBytes) return false;
  const uint64_t id = task.reply_to.place;
  Encoder item = out.add_item(kAnswersMessage, calling_worker(id), [&seen](Encoder& head) { seen.encode(head); });
  item.u64(id);
  item.varint(weight);
  item.bytes(reply);
  return true;
}

Result<> read_answers(std::span<const std::string_view> message, absl::FunctionRef<void(const Answer&)> take) {
  WordReader words(message);
  words.take(3);
  Answer answer;
  answer.seen = words.value<Clock>();
  Decoder items(words.next());
  while (words.ok() && items.remaining() > 0) {
    answer.id = items.u64();
    answer.weight = items.varint();
    answer.reply = items.bytes();
    if (items.ok()) take(answer);
  }
  if (!words.ok() || !items.ok()) return Error{ErrorCode::kInvalid, "malformed batch of answers"};
  return {};
}

}  // namespace capstan
