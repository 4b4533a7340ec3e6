// MIGRATE: for each key, reads it, sends RESTORE to the target, and deletes it if it has not changed. Only the calling
// client waits for the target.
#include <event2/buffer.h>
#include <event2/bufferevent.h>

#include <deque>

#include "cluster/net/address.h"
#include "formats/rdb/checksum.h"
#include "server/client/client_host.h"
#include "server/client/connection.h"
#include "server/commands/admin/shard_job.h"
#include "server/commands/data/common/arguments.h"
#include "server/config/tls_contexts.h"
#include "server/http/event_owner.h"
#include "server/http/stream.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

struct MigrateOptions {
  cluster::Endpoint target;
  TlsContexts::Context tls;
  std::deque<std::vector<std::string>> handshake;  // AUTH and SELECT
  std::deque<std::string> keys;
  int64_t timeout_ms = 0;
  bool copy = false;
  bool replace = false;
};

class KeyMigration final : public ShardJob {
 public:
  KeyMigration(Session& session, MigrateOptions options) : ShardJob(session), options_(std::move(options)) {
    schedule([this] { read_key(); });
  }

 private:
  static constexpr std::string_view kCannotConnect = "IOERR error or timeout connecting to the client";
  static constexpr std::string_view kNoAnswer = "IOERR error or timeout reading to target instance";
  static constexpr size_t kMaxReplyBytes = 4096;

  const std::string& key() const { return options_.keys.front(); }
  ShardId shard() const { return session_.host.router().shard_of(key()); }

  void read_key() {
    if (options_.keys.empty()) return !error_.empty() ? fail(error_) : finish(lookup_ ? "+OK\r\n" : "+NOKEY\r\n");
    run_on_shard(shard(), session_.database, {"rdb.read", key(), "all"}, [this](const resp::Reply& reply) {
      if (reply.is_error()) return fail(reply.text);
      if (reply.is_null) return next_key({});
      const DumpedPiece piece(reply);
      version_ = piece.version;
      expire_at_ms_ = piece.expire_at_ms;
      payload_ = piece.bytes;
      rdb::append_trailer(payload_);
      if (lookup_) return send_next();
      lookup_.emplace(options_.target.host, options_.target.port);
      await_addresses(monotonic_ms() + options_.timeout_ms);
    });
  }

  // As in Redis, the other keys still move after an error, and the first error is the reply.
  void next_key(const std::string& error) {
    if (error_.empty()) error_ = error;
    options_.keys.pop_front();
    read_key();
  }

  void await_addresses(int64_t deadline_ms) {
    if (lookup_->done()) return connect_next_address();
    if (monotonic_ms() >= deadline_ms) return fail(kCannotConnect);
    schedule([this, deadline_ms] { await_addresses(deadline_ms); }, 2);
  }

  void connect_next_address() {
    const auto& addresses = lookup_->addresses();
    if (!addresses || tried_addresses_ == addresses->size()) return fail(kCannotConnect);
    const Result<int> descriptor = cluster::connect_to((*addresses)[tried_addresses_++]);
    if (!descriptor) return connect_next_address();
    socket_.reset(new_stream(session_.host.base(), *descriptor, options_.tls.get(),
                             cluster::ConnectionSide::kConnecting, options_.target.host));
    bufferevent_setcb(
        socket_.get(), [](bufferevent*, void* self) { static_cast<KeyMigration*>(self)->on_readable(); },
        [](bufferevent*, void* self) { static_cast<KeyMigration*>(self)->on_sent(); },
        [](bufferevent*, short what, void* self) { static_cast<KeyMigration*>(self)->on_socket_event(what); }, this);
    const timeval timeout{options_.timeout_ms / 1000, options_.timeout_ms % 1000 * 1000};
    bufferevent_set_timeouts(socket_.get(), &timeout, &timeout);
    send_next();
  }

  void send_next() {
    if (!options_.handshake.empty()) return send(options_.handshake.front());
    const int64_t ttl = expire_at_ms_ == kNeverExpires ? 0 : std::max<int64_t>(expire_at_ms_ - wall_ms(), 1);
    std::vector<std::string> command = {"RESTORE", key(), std::to_string(ttl)};
    command.push_back(std::exchange(payload_, {}));
    if (options_.replace) command.emplace_back("REPLACE");
    send(command);
  }

  void send(const std::vector<std::string>& command) {
    resp::OutputBuffer out;
    resp::Writer writer(out, resp::Protocol::kResp2);
    writer.array(command.size());
    for (const std::string& word : command) writer.bulk(word);
    bufferevent_write(socket_.get(), out.view().data(), out.size());
  }

  // The socket is read only while a reply is due, so the timeout does not count the time spent on shards.
  void on_sent() {
    connected_ = true;
    bufferevent_enable(socket_.get(), EV_READ);
  }

  void on_socket_event(short what) {
    if (what == BEV_EVENT_CONNECTED) return;
    if (const std::string failure = tls_failure(socket_.get()); !failure.empty())
      return fail("IOERR TLS with the target instance failed: " + failure);
    connected_ ? fail(kNoAnswer) : connect_next_address();
  }

  void on_readable() {
    evbuffer* const input = bufferevent_get_input(socket_.get());
    const std::unique_ptr<char, void (*)(void*)> line(evbuffer_readln(input, nullptr, EVBUFFER_EOL_CRLF), std::free);
    if (line != nullptr) return on_target_reply(line.get());
    if (evbuffer_get_length(input) > kMaxReplyBytes) fail(kNoAnswer);
  }

  void on_target_reply(const std::string& line) {
    bufferevent_disable(socket_.get(), EV_READ);
    if (line.starts_with('-')) {
      const std::string error = "ERR Target instance replied with error: " + line.substr(1);
      return options_.handshake.empty() ? next_key(error) : fail(error);
    }
    if (line != "+OK") return fail(kNoAnswer);
    if (options_.handshake.empty()) return options_.copy ? next_key({}) : delete_key();
    options_.handshake.pop_front();
    send_next();
  }

  void delete_key() {
    run_on_shard(
        shard(), session_.database, {"kv.delete", key(), "ifversion", version_}, [this](const resp::Reply& reply) {
          next_key(reply.is_error() ? "ERR a key was copied, but deleting it here failed: " + std::string(reply.text)
                                    : "");
        });
  }

  MigrateOptions options_;
  std::string error_;
  std::optional<cluster::Lookup> lookup_;  // begins with the first key that exists
  size_t tried_addresses_ = 0;
  EventOwner<bufferevent> socket_{nullptr, bufferevent_free};
  bool connected_ = false;
  // Of the current key.
  std::string payload_;
  std::string version_;
  int64_t expire_at_ms_ = kNeverExpires;
};

// Returns the error, if any.
std::string_view parse_migrate_options(std::span<const std::string_view> words, MigrateOptions& options) {
  for (size_t i = 6; i < words.size(); ++i) {
    const size_t credentials = same_word(words[i], "auth") ? 1 : same_word(words[i], "auth2") ? 2 : 0;
    if (credentials > 0 && i + credentials < words.size()) {
      options.handshake.assign(1, {"AUTH"});
      for (size_t left = credentials; left > 0; --left) options.handshake.back().emplace_back(words[++i]);
    } else if (same_word(words[i], "copy")) {
      options.copy = true;
    } else if (same_word(words[i], "replace")) {
      options.replace = true;
    } else if (same_word(words[i], "keys")) {
      return words[3].empty() ? ""
                              : "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string";
    } else {
      return "ERR syntax error";
    }
  }
  return {};
}

Outcome migrate(Call& call) {
  constexpr int64_t kDefaultTimeoutMs = 1000;
  if (call.session->exec_commands != 0) return reply_error(call, "ERR MIGRATE is not allowed inside a transaction");
  MigrateOptions options;
  if (const std::string_view error = parse_migrate_options(call.args, options); !error.empty())
    return reply_error(call, error);
  const int64_t port = resp::parse_integer(call.args[2]).value_or(0);
  const std::optional<int64_t> timeout_ms = resp::parse_integer(call.args[5]);
  if (port < 1 || port > UINT16_MAX || !timeout_ms || !resp::parse_integer(call.args[4]))
    return reply_not_integer(call);
  const Result<TlsContexts::Context>& tls = call.session->host.settings().tls_contexts->migrate;
  if (!tls) return reply_error(call, "ERR " + tls.error().message);
  options.tls = *tls;
  options.target = {std::string(call.args[1]), static_cast<uint16_t>(port)};
  options.timeout_ms = *timeout_ms <= 0 ? kDefaultTimeoutMs : std::min<int64_t>(*timeout_ms, INT32_MAX);
  options.handshake.push_back({"SELECT", std::string(call.args[4])});
  for_each_key(*call.spec, call.args, [&](size_t index) { options.keys.emplace_back(call.args[index]); });
  call.session->connection.block(std::make_unique<KeyMigration>(*call.session, std::move(options)));
  return Outcome::kLater;
}

constexpr CommandSpec kCommands[] = {
    {.name = "migrate",
     .arity = -6,
     .flags = kWrite | kMovableKeys | kSomeSecret | kAfterOthers,
     .keys = {.first = 3, .last = 3, .step = 1, .listed = 6},
     .run = migrate,
     .categories = "keyspace dangerous",
     .key_use = "RW ACCESS DELETE; RW ACCESS DELETE INCOMPLETE",
     .group = "generic",
     .since = "2.6.0",
     .complexity = "O(N) for N elements",
     .summary = "Moves or copies keys to another Capstan, Redis or Valkey server",
     .syntax = "<host:string> <port:integer> <key:key> <destination-db:integer> <timeout:integer> [COPY] [REPLACE] "
               "[AUTH <password:string>] [AUTH2 <username:string> <password:string>] [KEYS <keys:key>…]",
     .tips = "nondeterministic_output"},
};

}  // namespace

CommandFamily migrate_commands() { return {kCommands}; }

}  // namespace capstan
