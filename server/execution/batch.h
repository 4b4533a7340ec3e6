// What workers say to each other. All that one worker has for another in a turn travels as one batch through a bounded
// queue, with at most one wake-up. Order is kept per pair of workers.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/execution/task.h"

namespace capstan {

// Runs on the worker it was sent to.
using Action = std::move_only_function<void()>;

// A command for a shard of the receiver. Its arguments lie in the batch's bytes.
struct ForwardedCommand : RequestOrigin {
  const CommandSpec* spec = nullptr;
  ShardId shard = 0;
  uint32_t arguments = 0;
  BasicConsistency consistency;
};

struct ForwardedReply {
  ReplyAddress to;
  uint64_t weight = 0;
  size_t bytes = 0;
};

class Batch {
 public:
  bool empty() const { return kinds_.empty(); }
  // Keeps the capacity.
  void clear();
  size_t capacity_bytes() const;

  void add_command(const ForwardedCommand& command, std::span<const std::string_view> arguments);
  // For a shard of the receiver.
  void add_task(std::unique_ptr<Task> task);
  void add_reply(const ReplyAddress& to, std::string_view bytes, uint64_t weight);
  void add_action(Action action);

  // The commands and tasks among its messages.
  size_t requests() const { return commands_.size() + tasks_.size(); }

  // A position in the messages, which come in the order in which they were added.
  class Reader {
   public:
    explicit Reader(Batch& batch) : batch_(batch) {}
    bool is_done() const { return message_ == batch_.kinds_.size(); }
    // Passes up to `most` messages to the receiver's methods: command(const ForwardedCommand&, arguments),
    // task(std::unique_ptr<Task>&), reply(const ForwardedReply&, bytes) and action(Action&).
    template <typename Receiver>
    void visit(Receiver&& receiver, size_t most = SIZE_MAX);

   private:
    std::string_view take_bytes(size_t size) {
      return {batch_.bytes_.data() + std::exchange(byte_, byte_ + size), size};
    }

    Batch& batch_;
    size_t message_ = 0;
    size_t command_ = 0;
    size_t length_ = 0;
    size_t task_ = 0;
    size_t reply_ = 0;
    size_t action_ = 0;
    size_t byte_ = 0;
  };

 private:
  enum class Kind : uint8_t { kCommand, kTask, kReply, kAction };

  std::vector<Kind> kinds_;
  std::vector<ForwardedCommand> commands_;
  std::vector<uint32_t> lengths_;  // of the commands' arguments
  std::vector<std::unique_ptr<Task>> tasks_;
  std::vector<ForwardedReply> replies_;
  std::vector<Action> actions_;
  std::string bytes_;
  std::vector<std::string_view> scratch_;
};

// Single producer, single consumer. The consumer returns emptied batches through the same object, so that in the steady
// state nothing is allocated.
class BatchQueue {
 public:
  // Spare batches take turns, so without a limit for all together, each would grow to the largest batch ever sent.
  static constexpr size_t kMaxSpareBytes = 2 << 20;

  // False if the queue is full; the batch stays with the caller, who adds to it and tries again.
  bool push(std::unique_ptr<Batch>& batch) { return full_.push(batch); }
  std::unique_ptr<Batch> pop() { return full_.pop(); }
  bool empty() const { return full_.empty(); }
  // By the consumer.
  void give_back(std::unique_ptr<Batch> batch, size_t max_spare_bytes = kMaxSpareBytes);
  size_t spare_bytes() const { return spare_bytes_.load(std::memory_order_relaxed); }
  // By the producer: an empty batch.
  std::unique_ptr<Batch> fresh();

 private:
  static constexpr size_t kCapacity = 64;

  class Ring {
   public:
    bool push(std::unique_ptr<Batch>& batch) {
      const size_t tail = tail_.load(std::memory_order_relaxed);
      if (tail - head_.load(std::memory_order_acquire) == kCapacity) return false;
      slots_[tail % kCapacity] = std::move(batch);
      tail_.store(tail + 1, std::memory_order_seq_cst);  // see Mailbox::begin_sleep
      return true;
    }
    bool empty() const { return head_.load(std::memory_order_relaxed) == tail_.load(std::memory_order_seq_cst); }
    std::unique_ptr<Batch> pop() {
      const size_t head = head_.load(std::memory_order_relaxed);
      if (head == tail_.load(std::memory_order_acquire)) return nullptr;
      std::unique_ptr<Batch> batch = std::move(slots_[head % kCapacity]);
      head_.store(head + 1, std::memory_order_release);
      return batch;
    }

   private:
    alignas(64) std::atomic<size_t> head_{0};
    alignas(64) std::atomic<size_t> tail_{0};
    std::array<std::unique_ptr<Batch>, kCapacity> slots_;
  };

  Ring full_;
  Ring spare_;
  std::atomic<size_t> spare_bytes_{0};
};

template <typename Receiver>
void Batch::Reader::visit(Receiver&& receiver, size_t most) {
  for (; most > 0 && !is_done(); --most) {
    switch (batch_.kinds_[message_++]) {
      case Kind::kCommand: {
        const ForwardedCommand& command = batch_.commands_[command_++];
        std::vector<std::string_view>& arguments = batch_.scratch_;
        arguments.resize(command.arguments);
        for (std::string_view& argument : arguments) argument = take_bytes(batch_.lengths_[length_++]);
        receiver.command(command, std::span<const std::string_view>(arguments));
        break;
      }
      case Kind::kTask:
        receiver.task(batch_.tasks_[task_++]);
        break;
      case Kind::kReply: {
        const ForwardedReply& reply = batch_.replies_[reply_++];
        receiver.reply(reply, take_bytes(reply.bytes));
        break;
      }
      case Kind::kAction:
        receiver.action(batch_.actions_[action_++]);
        break;
    }
  }
}

}  // namespace capstan
