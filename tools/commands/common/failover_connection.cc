#include "tools/commands/common/failover_connection.h"

#include <algorithm>

#include "base/clock.h"
#include "tools/backup/feed_client.h"
#include "tools/backup/interrupt.h"
#include "tools/connection/cluster_nodes.h"

namespace capstan::tools {
namespace {

// The port does not speak the protocol that the options ask for, or one side refuses the other's certificate.
bool is_wrong_option(std::string_view error) {
  error = error.substr(0, error.find(kTlsFilesNote));
  const auto signs = {"needs TLS", "does not speak TLS", "certificate", "unknown ca", "protocol error"};
  return std::any_of(signs.begin(), signs.end(), [&](const char* sign) { return error.contains(sign); });
}

}  // namespace

FailoverConnection::FailoverConnection(const ConnectionOptions& options, const std::vector<std::string>& addresses,
                                       FailureHandler handler)
    : handler_(std::move(handler)) {
  for (const std::string& address : addresses) {
    if (!address.empty()) nodes_.push_back(options.at(address));
  }
  if (nodes_.empty()) nodes_.push_back(options);
  while (!server_ && !handler_) {
    try {
      connect();
    } catch (const ConnectionError&) {
      next_node();
      if (current_ == 0) throw;
    }
  }
}

void FailoverConnection::connect() {
  server_.emplace(nodes_[current_]);
  if (!discovered_) discover_nodes();
  discovered_ = true;
}

void FailoverConnection::discover_nodes() {
  next_discovery_ms_ = monotonic_ms() + 1000;
  const OtherNodes others = other_nodes(*server_, nodes_[current_]);
  if (!others.usable) return;
  for (const ConnectionOptions& node : others.announced) {
    if (!std::ranges::contains(nodes_, node.address(), &ConnectionOptions::address)) nodes_.push_back(node);
  }
}

void FailoverConnection::refresh_nodes() try {
  if (server_) discover_nodes();
} catch (const ConnectionError&) {
  next_node();
} catch (const ReplyError&) {
  return;
}

void FailoverConnection::next_node() {
  server_.reset();
  current_ = (current_ + 1) % nodes_.size();
}

int64_t FailoverConnection::patience_ms() const {
  constexpr int64_t kTimeoutsOfPatience = 6;
  return kTimeoutsOfPatience * 1000 * nodes_[0].timeout_s;
}

Json FailoverConnection::call_for_json(const std::vector<std::string>& command) {
  const int64_t deadline_ms = monotonic_ms() + patience_ms();
  for (bool first = true;; first = false) {
    std::string failure;
    try {
      if (monotonic_ms() >= next_discovery_ms_) refresh_nodes();
      if (!server_) connect();
      Json reply = server_->call(command);
      if (!first && handler_ && recovery_handler_) recovery_handler_(nodes_[current_].address());
      return reply;
    } catch (const ConnectionError& error) {
      if (!discovered_ && is_wrong_option(error.what())) throw;
      failure = error.what();
    } catch (const ReplyError& error) {
      if (error.is(ErrorKind::kGap, ErrorKind::kOlderState)) throw backup::FeedGap(error.what());
      if (error.is(ErrorKind::kPromoted)) throw backup::Promoted(error.what());
      if (!error.is_transient() && !(handler_ && error.is(ErrorKind::kDiskFull))) throw;
      failure = error.what();
    }
    next_node();
    if (handler_) {
      handler_(failure, first);
    } else if (monotonic_ms() >= deadline_ms) {
      throw ConnectionError(failure);
    }
    backup::interruptible_sleep(std::chrono::milliseconds(100));
  }
}

}  // namespace capstan::tools
