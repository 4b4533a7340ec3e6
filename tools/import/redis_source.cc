#include "tools/import/redis_source.h"

#include <sstream>
#include <thread>

#include "base/clock.h"
#include "base/number_text.h"
#include "tools/connection/printable.h"

namespace capstan::tools {
namespace {

// Valkey chooses the RDB version by the replica's, and closes the link if that cannot hold its data.
constexpr std::string_view kAnnouncedVersion = "9.2.0";
// Redis' default repl-timeout. An idle source sends PING every 10 seconds.
constexpr int64_t kMaxSilenceMs = 60'000;

std::string_view info_field(std::string_view info, const std::string& name) {
  const size_t at = info.find("\n" + name + ":");
  if (at == std::string_view::npos) return {};
  info.remove_prefix(at + name.size() + 2);
  return info.substr(0, info.find('\r'));
}

// A server that is loading, or a replica without its primary, accepts PSYNC later.
std::string psync_advice(std::string_view reply) {
  if (reply.starts_with("-NOMASTERLINK") || (reply.starts_with('-') && ReplyError(reply.substr(1)).is_transient()))
    return {};
  return ". The user needs PSYNC and REPLCONF, which managed services refuse. With such a service, stop the writers, "
         "export a snapshot as an RDB file, run import FILE, and check the result with compare --with HOST:PORT";
}

}  // namespace

void require_data_server(const ConnectionOptions& source) {
  if (!ServerConnection(source).info("default").contains("sentinel_masters")) return;
  throw std::runtime_error(source.address() + " is a sentinel; add --sentinel with the master's name");
}

// Every Sentinel subscribes to this channel. If the user may not count its subscribers, any channel could be that one.
std::optional<bool> is_monitored_by_sentinel(ServerConnection& source) {
  std::map<std::string, std::string> info = source.info("default");
  if (info["role"] != "master" || parse_integer(info["pubsub_channels"]).value_or(0) == 0) return false;
  const std::optional<Json> subscribers = source.try_call({"PUBSUB", "NUMSUB", "__sentinel__:hello"});
  return subscribers ? std::optional(subscribers->at(1) != 0) : std::nullopt;
}

void warn_of_sentinel(ServerConnection& source) {
  const std::optional<bool> is_monitored = is_monitored_by_sentinel(source);
  if (is_monitored == false) return;
  print_warning(std::string(is_monitored ? "Sentinel monitors the source, so" : "if Sentinel monitors the source,") +
                " it may keep this import as a dead replica with port 0. After the import, run SENTINEL RESET <name> "
                "on one Sentinel after the other, 30 seconds apart");
}

RedisSource::RedisSource(ConnectionOptions options) : options_(std::move(options)) {
  std::string line;
  try {
    line = request_sync("-1");
  } catch (const ReplyError& error) {
    if (!error.is_denial() && !error.is(ErrorKind::kUnsupported, ErrorKind::kInvalid)) throw;
    line = std::string("-") + error.what();
  }
  std::string status;
  if (!(std::istringstream(line) >> status >> replication_id_ >> offset_) || status != "+FULLRESYNC")
    throw std::runtime_error(options_.address() + " refused PSYNC: " + line + psync_advice(line));
}

std::string RedisSource::request_sync(const std::string& from_offset) {
  link_.emplace(options_).call({"REPLCONF", "capa", "eof"});
  socket().send_command({"REPLCONF", "version", kAnnouncedVersion});
  socket().read_reply();  // Redis does not know the option
  socket().send_command({"PSYNC", replication_id_, from_offset});
  return socket().read_line();
}

void RedisSource::resume() {
  const int64_t deadline_ms = monotonic_ms() + int64_t{options_.timeout_s} * 1000;
  const std::string failed = "the link to " + options_.address() + " broke and cannot resume (";
  std::string line;
  broken_ = true;
  while (line.empty()) {
    try {
      line = request_sync(std::to_string(offset_ + 1));
    } catch (const std::runtime_error& error) {
      if (monotonic_ms() >= deadline_ms) throw std::runtime_error(failed + error.what() + ")");
      std::this_thread::sleep_for(std::chrono::milliseconds(200));
    }
  }
  broken_ = !line.starts_with("+CONTINUE");
  heard_ms_ = 0;
  if (!broken_) return;
  link_.reset();
  throw std::runtime_error(failed + line +
                           "); it has restarted, or its repl-backlog-size or client-output-buffer-limit is too low");
}

void RedisSource::keep_alive() {
  if (broken_ || monotonic_ms() - kept_alive_ms_ < 500) return;
  kept_alive_ms_ = monotonic_ms();
  try {
    try {
      socket().send("\n");
    } catch (const ConnectionError&) {
      resume();
    }
  } catch (const std::runtime_error&) {
    broken_ = true;
  }
}

void RedisSource::receive(int64_t applied) {
  constexpr int kWaitMs = 100;
  constexpr size_t kMaxPollBytes = 1 << 20;
  const size_t before = socket().input().size();
  const auto has_room = [&] { return socket().input().size() < before + kMaxPollBytes; };
  const auto receive_waiting = [&] {
    while (has_room() && socket().receive_within(0)) {
    }
  };
  try {
    receive_waiting();
    socket().send_command({"REPLCONF", "ACK", std::to_string(applied)});
    if (socket().input().size() == before && socket().receive_within(kWaitMs)) receive_waiting();
    if (heard_ms_ == 0 || socket().input().size() > before) heard_ms_ = monotonic_ms();
    broken_ = monotonic_ms() - heard_ms_ > std::max(kMaxSilenceMs, int64_t{options_.timeout_s} * 1000);
  } catch (const ConnectionError&) {
    broken_ = has_room();  // otherwise more may have arrived
  }
}

void RedisSource::poll(int64_t applied, const std::function<void(Words)>& apply) {
  if (broken_) resume();
  receive(applied);
  std::vector<std::string_view> words;
  for (resp::Reply command; socket().take_reply(command);) {
    words.clear();
    for (const resp::Reply& word : resp::array_items(command)) words.push_back(word.text);
    if (command.type != '*' || words.empty())
      throw std::runtime_error("the source sent " + std::string(command.bytes.substr(0, 200)));
    offset_ += static_cast<int64_t>(command.bytes.size());
    apply(words);
  }
}

void RedisSource::ask(const std::function<void(ServerConnection&)>& request) {
  try {
    if (client_) return request(*client_);
  } catch (const ConnectionError&) {
    client_.reset();
  }
  request(client_.emplace(options_));
}

Json RedisSource::call(const std::vector<std::string>& command) {
  Json reply;
  ask([&](ServerConnection& client) { reply = client.call(command); });
  return reply;
}

SourceStatus RedisSource::status() {
  std::map<std::string, std::string> info;
  ask([&info](ServerConnection& client) { info = client.info("replication"); });
  const std::optional<int64_t> offset = parse_integer(info["master_repl_offset"]);
  if (!offset) throw std::runtime_error("the source does not report its replication offset");
  const size_t replicas = replica_offsets_in(info).size();
  most_replicas_ = std::max(most_replicas_, replicas);
  const std::string& link = info["master_link_status"];
  return {*offset, !link.empty(), link == "down", replicas < most_replicas_};
}

// One transaction per key, because a node of a Redis Cluster refuses keys of several slots in one.
std::vector<KeyCopy> RedisSource::copy(std::span<const KeyName> keys) {
  if (!has_expiretime_) has_expiretime_ = !call({"COMMAND", "INFO", "pexpiretime"}).at(0).is_null();
  std::string request;
  const auto append = [&](std::initializer_list<std::string_view> words) {
    append_array_header(request, words.size());
    for (const std::string_view word : words) append_bulk(request, word);
  };
  for (const KeyName& key : keys) {
    append({"SELECT", std::to_string(key.database)});
    append({"MULTI"});
    append({"INFO", "replication"});
    append({"DUMP", key.name});
    append({*has_expiretime_ ? "PEXPIRETIME" : "PTTL", key.name});
    append({"EXEC"});
  }
  std::vector<KeyCopy> copies;
  ask([&](ServerConnection& client) {
    copies.clear();
    client.socket().send(request);
    for (const KeyName& key : keys) copies.push_back(read_copy(client.socket(), key));
  });
  return copies;
}

// A node of a Redis Cluster checks the permissions before it redirects.
bool RedisSource::may_copy() try {
  copy(std::vector<KeyName>{{0, "capstan-import"}});
  return true;
} catch (const ReplyError& error) {
  client_.reset();  // it has unread replies
  return error.is(ErrorKind::kRedirected);
}

KeyCopy RedisSource::read_copy(RespSocket& socket, const KeyName& key) const {
  const auto require = [&](bool condition, std::string_view problem) {
    if (condition) return;
    throw ReplyError("cannot copy the key " + key.name.substr(0, 100) + " from the source: " + std::string(problem),
                     kind_of_error(problem));
  };
  resp::Reply reply;
  for (int command = 0; command < 6; ++command) {
    reply = socket.read_reply();
    require(!reply.is_error(), reply.text);
  }
  const std::vector<resp::Reply> results = resp::array_items(reply);
  require(results.size() == 3, "protocol error");
  for (const resp::Reply& result : results) require(!result.is_error(), result.text);
  const std::string_view info = results[0].text;
  require(info_field(info, "master_replid") == replication_id_ || info_field(info, "master_replid2") == replication_id_,
          "it has restarted");
  KeyCopy copy{key, parse_integer(info_field(info, "master_repl_offset")).value_or(-1)};
  require(copy.offset >= offset_, "it has lost writes");
  if (!results[1].is_null) copy.payload = results[1].text;
  if (const int64_t time = parse_integer(results[2].text).value_or(-1); time >= 0)
    copy.expire_at_ms = has_expiretime_.value_or(true) ? time : wall_ms() + time;
  return copy;
}

}  // namespace capstan::tools
