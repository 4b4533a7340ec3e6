#include "server/tools/redis_source.h"

#include <sstream>
#include <thread>

#include "base/clock.h"

namespace capstan::tools {

RedisSource::RedisSource(ConnectionOptions options) : options_(std::move(options)) {
  const std::string line = request_sync("-1");
  std::string status;
  if (!(std::istringstream(line) >> status >> replication_id_ >> offset_) || status != "+FULLRESYNC")
    throw std::runtime_error(options_.address() + " refused PSYNC: " + line);
}

std::string RedisSource::request_sync(const std::string& from_offset) {
  connection_.emplace(options_);
  connection_->call({"REPLCONF", "capa", "eof"});
  socket().send_command({"PSYNC", replication_id_, from_offset});
  return socket().read_line();
}

void RedisSource::resume() {
  const int64_t deadline_ms = monotonic_ms() + int64_t{options_.timeout_s} * 1000;
  std::string line;
  while (line.empty()) {
    try {
      line = request_sync(std::to_string(offset_ + 1));
    } catch (const std::runtime_error&) {
      if (monotonic_ms() >= deadline_ms) throw;
      std::this_thread::sleep_for(std::chrono::milliseconds(200));
    }
  }
  if (line.starts_with("+CONTINUE")) return;
  throw std::runtime_error("the link to " + options_.address() + " broke and cannot resume (" + line +
                           "); check its repl-backlog-size and client-output-buffer-limit");
}

void RedisSource::keep_alive() {
  if (monotonic_ms() - kept_alive_ms_ < 500) return;
  kept_alive_ms_ = monotonic_ms();
  try {
    socket().send("\n");
  } catch (const ConnectionError&) {
    resume();
  }
}

void RedisSource::poll(const std::function<void(Words)>& apply) {
  constexpr int kWaitMs = 100;
  constexpr size_t kMaxPollBytes = 1 << 20;
  try {
    socket().send_command({"REPLCONF", "ACK", std::to_string(offset_)});
    bool more = socket().receive_within(kWaitMs);
    while (more && socket().input().size() < kMaxPollBytes) more = socket().receive_within(0);
  } catch (const ConnectionError&) {
    resume();
  }
  std::vector<std::string_view> words;
  for (resp::Reply command; socket().take_reply(command); offset_ += static_cast<int64_t>(command.bytes.size())) {
    words.clear();
    for (const resp::Reply& word : resp::array_items(command)) words.push_back(word.text);
    if (command.type != '*' || words.empty())
      throw std::runtime_error("the source sent " + std::string(command.bytes.substr(0, 200)));
    apply(words);
  }
}

int64_t RedisSource::source_offset() const {
  return std::stoll(ServerConnection(options_).info("replication").at("master_repl_offset"));
}

}  // namespace capstan::tools
