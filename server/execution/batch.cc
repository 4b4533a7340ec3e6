#include "server/execution/batch.h"

namespace capstan {

void Batch::clear() {
  kinds_.clear();
  commands_.clear();
  lengths_.clear();
  tasks_.clear();
  replies_.clear();
  actions_.clear();
  bytes_.clear();
}

size_t Batch::capacity_bytes() const {
  const auto sum = [](const auto&... parts) { return ((parts.capacity() * sizeof(parts[0])) + ...); };
  return sum(kinds_, commands_, lengths_, tasks_, replies_, actions_, bytes_, scratch_);
}

void Batch::add_command(const ForwardedCommand& command, std::span<const std::string_view> arguments) {
  kinds_.push_back(Kind::kCommand);
  commands_.push_back(command);
  commands_.back().arguments = static_cast<uint32_t>(arguments.size());
  for (const std::string_view argument : arguments) {
    lengths_.push_back(static_cast<uint32_t>(argument.size()));
    bytes_.append(argument);
  }
}

void Batch::add_task(std::unique_ptr<Task> task) {
  kinds_.push_back(Kind::kTask);
  tasks_.push_back(std::move(task));
}

void Batch::add_reply(const ReplyAddress& to, std::string_view bytes, uint64_t weight) {
  kinds_.push_back(Kind::kReply);
  replies_.push_back({to, weight, bytes.size()});
  bytes_.append(bytes);
}

void Batch::add_action(Action action) {
  kinds_.push_back(Kind::kAction);
  actions_.push_back(std::move(action));
}

void BatchQueue::give_back(std::unique_ptr<Batch> batch, size_t max_spare_bytes) {
  const size_t bytes = batch->capacity_bytes();
  if (spare_bytes_.load(std::memory_order_relaxed) + bytes > max_spare_bytes) return;
  batch->clear();
  spare_bytes_.fetch_add(bytes, std::memory_order_relaxed);
  if (!spare_.push(batch)) spare_bytes_.fetch_sub(bytes, std::memory_order_relaxed);
}

std::unique_ptr<Batch> BatchQueue::fresh() {
  std::unique_ptr<Batch> batch = spare_.pop();
  if (!batch) return std::make_unique<Batch>();
  spare_bytes_.fetch_sub(batch->capacity_bytes(), std::memory_order_relaxed);
  return batch;
}

}  // namespace capstan
