#include "tools/commands/common/feed_endpoint.h"

#include <iostream>

#include "base/clock.h"
#include "base/number_text.h"
#include "tools/backup/catalog.h"
#include "tools/backup/interrupt.h"

namespace capstan::tools {

FeedEndpoint::FeedEndpoint(const ConnectionOptions& options, const std::vector<std::string>& addresses,
                           FailoverConnection::FailureHandler on_failure)
    : connection(options, addresses, std::move(on_failure)),
      client([this](const auto& command) { return connection.call(command); }, ask_each_node(connection)) {
  connection.on_recovery(
      [](const std::string& address) { log_feed_event("the wait is over: " + address + " answers"); });
}

// The node whose reply was accepted is asked first the next time.
backup::AskEachNode ask_each_node(const FailoverConnection& cluster) {
  return [&cluster, next = size_t{0}](const auto& command, const auto& accept) mutable {
    const std::vector<ConnectionOptions>& nodes = cluster.nodes();
    for (size_t asked = 0; asked < nodes.size(); ++asked, ++next) {
      std::string reply;
      try {
        reply = ServerConnection(nodes[next % nodes.size()]).call(command).template get<std::string>();
      } catch (const ConnectionError&) {
        continue;
      } catch (const ReplyError&) {
        continue;
      }
      if (accept(reply)) return;
    }
  };
}

std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster, NodeLimits& limits) {
  constexpr int kAttempts = 50;
  for (int attempt = 1;; ++attempt) {
    const SlotTable& table = cluster.client.slot_table();
    cluster.client.status(0);  // waits for the cluster as every other call does
    try {
      const std::optional<EvictionLimit> limit = limits.read_lowest();
      if (!limit) return std::nullopt;
      ServerConnection server = limits.connect();
      return EvictingCluster(*limit, table, server);
    } catch (const ConnectionError&) {
      if (attempt == kAttempts) throw;
    }
    backup::interruptible_sleep(std::chrono::milliseconds(100));
  }
}

std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster) {
  NodeLimits limits(cluster.connection.nodes());
  return find_eviction(cluster, limits);
}

void log_feed_event(const std::string& line) {
  std::cerr << backup::time_text(wall_ms()) + " " + printable(line) + "\n";
}

FailoverConnection::FailureHandler wait_forever(const char* side) {
  return [side](const std::string& error, bool first) {
    // An outage begins with a closed connection, and only a later attempt finds a refused certificate.
    thread_local std::set<std::string> logged;
    if (first) logged.clear();
    if ((first || error.contains(kTlsFilesNote)) && logged.insert(error).second)
      log_feed_event(std::string("waiting for the ") + side + ": " + error);
  };
}

void retry_forever(FeedEndpoint& endpoint, const char* side, const std::function<void()>& meanwhile) {
  endpoint.connection.on_failure([announce = wait_forever(side), meanwhile](const std::string& error, bool first) {
    announce(error, first);
    meanwhile();
  });
}

CLI::Option* add_nodes_option(CLI::App& command, const char* name, std::vector<std::string>& addresses,
                              bool may_be_empty) {
  const auto check = [may_be_empty](const std::string& address) -> std::string {
    if (may_be_empty && address.empty()) return "";
    const size_t colon = address.rfind(':');
    const int64_t port = colon == std::string::npos ? 0 : parse_integer(address.substr(colon + 1)).value_or(0);
    return colon > 0 && port >= 1 && port <= 65535 ? "" : "expected host:port";
  };
  return command.add_option(name, addresses, "Nodes of the cluster: host:port[,host:port...]")
      ->delimiter(',')
      ->check(check);
}

void add_source_options(CLI::App& command, std::vector<std::string>& addresses, backup::ReadOptions& read) {
  add_nodes_option(command, "--from", addresses, true);
  command.add_option("--buffer-mb", read.buffer_mb, "The disk space for changes on each source node")
      ->check(CLI::Range(1, 1 << 20))
      ->capture_default_str();
  command
      .add_option("--buffer-hours", read.buffer_hours, "How long the source keeps changes after this tool has stopped")
      ->check(CLI::Range(0.001, 1e5));
  command.add_option("--load-percent", read.load_percent, "The share of a server thread that copying takes")
      ->check(CLI::Range(1, 100))
      ->default_str(read.load_percent != 0 ? std::to_string(read.load_percent) : "3, rising to 25");
}

}  // namespace capstan::tools
