#include "tools/commands/backup/key_restorer.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "base/clock.h"
#include "tools/backup/interrupt.h"
#include "tools/backup/shard_loader.h"

namespace capstan::tools {
namespace {

int64_t numeric_setting(FailoverConnection& cluster, const std::string& name) {
  return std::stoll(cluster.call_for_json({"CONFIG", "GET", name}).at(1).get<std::string>());
}

}  // namespace

KeyRestorer::KeyRestorer(FailoverConnection& cluster, bool replaces)
    : cluster_(cluster),
      replaces_(replaces),
      max_payload_bytes_(static_cast<uint64_t>(numeric_setting(cluster, "proto-max-bulk-len"))),
      once_ttl_ms_(numeric_setting(cluster, "once-ttl")),
      token_prefix_(std::to_string(backup::random_identity()) + '-') {}

void KeyRestorer::select(Database database) {
  flush();
  database_ = database;
  connection_.reset();
}

void KeyRestorer::add(Key key) {
  constexpr size_t kBatchKeys = 512;
  constexpr size_t kBatchBytes = 1 << 20;
  // The server would close the connection.
  if (key.payload.size() > max_payload_bytes_) return add_failure(key.name, "ERR it exceeds proto-max-bulk-len");
  batch_bytes_ += key.name.size() + key.payload.size();
  batch_.push_back({std::move(key), token_prefix_ + std::to_string(++tokens_)});
  if (batch_.size() >= kBatchKeys || batch_bytes_ >= kBatchBytes) flush();
}

// Errors may differ in a size or a name, so their number is bounded.
void KeyRestorer::add_failure(std::string_view name, std::string_view error) {
  constexpr size_t kMaxKinds = 20;
  const bool has_room = failures_.kinds.size() < kMaxKinds || failures_.kinds.contains(std::string(error));
  failures_.add(has_room ? error : "other errors", name);
}

// A repetition must arrive before the cluster forgets the tokens. The second half of their lifetime is its margin.
void KeyRestorer::flush() {
  const int64_t last_retry_ms = monotonic_ms() + once_ttl_ms_ / 2;
  for (int64_t progress_ms = monotonic_ms(); !batch_.empty();) {
    backup::throw_if_interrupted();
    const size_t waiting = batch_.size();
    const auto try_another_node = [&] {
      if (batch_.size() < waiting) progress_ms = monotonic_ms();
      connection_.reset();
      ++node_;
      backup::interruptible_sleep(std::chrono::milliseconds(100));
      return monotonic_ms() < std::min(progress_ms + cluster_.patience_ms(), last_retry_ms);
    };
    try {
      send_batch();
    } catch (const ConnectionError&) {
      if (!try_another_node()) throw;
    } catch (const ReplyError& error) {
      if (!error.is_transient() || !try_another_node()) throw;
    }
  }
  batch_bytes_ = 0;
}

std::string KeyRestorer::requests() const {
  std::string bytes;
  for (const auto& [key, token] : batch_) {
    const std::string expiry = std::to_string(key.expire_at_ms);
    std::vector<std::string_view> words = {"CONSISTENCY", "STRONG", "ONCE",      token,   "RESTORE",
                                           key.name,      expiry,   key.payload, "ABSTTL"};
    if (replaces_) words.emplace_back("REPLACE");
    append_array_header(bytes, words.size());
    for (const std::string_view word : words) append_bulk(bytes, word);
  }
  return bytes;
}

// Removes the keys that get their outcome from the batch. Throws at an error that is not the key's own.
void KeyRestorer::send_batch() {
  if (!connection_) {
    const std::vector<ConnectionOptions> nodes = cluster_.nodes();
    connection_.emplace(nodes[node_ % nodes.size()]);
    if (database_ != 0) connection_->call({"SELECT", std::to_string(database_)});
  }
  connection_->socket().send(requests());
  std::vector<bool> has_outcome(batch_.size());
  const absl::Cleanup keep_the_others = [&] {
    std::vector<Request> others;
    for (size_t i = 0; i < batch_.size(); ++i) {
      if (!has_outcome[i]) others.push_back(std::move(batch_[i]));
    }
    batch_ = std::move(others);
  };
  std::optional<std::string> obstacle;
  for (size_t i = 0; i < batch_.size(); ++i) {
    const resp::Reply reply = connection_->socket().read_reply();
    if (!reply.is_error()) {
      ++restored_;
    } else if (const ReplyError error(reply.text); error.is(ErrorKind::kKeyExists)) {
      ++kept_;
    } else if (error.is(ErrorKind::kInvalid, ErrorKind::kKeyDenied, ErrorKind::kUnsupported)) {
      add_failure(batch_[i].key.name, reply.text);
    } else {
      obstacle = reply.text;
      continue;
    }
    has_outcome[i] = true;
  }
  if (obstacle) throw ReplyError(*obstacle);
}

}  // namespace capstan::tools
