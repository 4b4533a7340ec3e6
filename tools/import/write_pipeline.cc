#include "tools/import/write_pipeline.h"

#include <algorithm>
#include <utility>

namespace capstan::tools {
namespace {

constexpr size_t kCommandBytes = 16 << 10;
constexpr size_t kBatchBytes = 64 << 10;
constexpr size_t kInFlightBytes = 1 << 20;

// The name and first argument of one of the commands.
std::string describe_command(std::string_view commands, size_t index) {
  for (; index > 0; --index) commands.remove_prefix(resp::first_reply(commands).bytes.size());
  const std::vector<resp::Reply> words = resp::array_items(resp::first_reply(commands));
  std::string text(words.at(0).text);
  if (words.size() > 1) text.append(" ").append(words[1].text.substr(0, 100));
  return text;
}

}  // namespace

void WritePipeline::add(Words words) {
  close_command();
  append_array_header(batch_.bytes, words.size());
  for (const std::string_view word : words) append_bulk(batch_.bytes, word);
  count_command();
}

void WritePipeline::extend(std::initializer_list<std::string_view> head,
                           std::initializer_list<std::string_view> items) {
  if (!std::equal(head.begin(), head.end(), open_head_.begin(), open_head_.end())) {
    close_command();
    open_head_.assign(head.begin(), head.end());
  }
  for (const std::string_view item : items) append_bulk(open_items_, item);
  open_count_ += items.size();
  if (open_items_.size() >= kCommandBytes) close_command();
}

void WritePipeline::select(uint64_t database) {
  if (std::exchange(database_, database) != database) add({"SELECT", std::to_string(database)});
}

void WritePipeline::drain() {
  close_command();
  send_batch();
  while (!in_flight_.empty()) check_oldest_batch();
}

void WritePipeline::close_command() {
  if (open_count_ == 0) return;
  append_array_header(batch_.bytes, open_head_.size() + std::exchange(open_count_, 0));
  for (const std::string& word : open_head_) append_bulk(batch_.bytes, word);
  batch_.bytes += open_items_;
  open_items_.clear();
  count_command();
}

void WritePipeline::count_command() {
  ++batch_.commands;
  ++added_;
  if (batch_.bytes.size() >= kBatchBytes) send_batch();
}

void WritePipeline::send_batch() {
  socket_.send(batch_.bytes);
  in_flight_bytes_ += batch_.bytes.size();
  in_flight_.push_back(std::exchange(batch_, {}));
  while (in_flight_bytes_ > kInFlightBytes) check_oldest_batch();
}

void WritePipeline::check_oldest_batch() {
  const Batch& batch = in_flight_.front();
  for (size_t i = 0; i < batch.commands; ++i) {
    const resp::Reply reply = socket_.read_reply();
    const uint64_t number = answered_++;
    if (!(handler_ && handler_(reply, number)) && reply.is_error())
      throw ReplyError(describe_command(batch.bytes, i) + " failed: " + std::string(reply.text),
                       kind_of_error(reply.text));
  }
  in_flight_bytes_ -= batch.bytes.size();
  in_flight_.pop_front();
}

}  // namespace capstan::tools
