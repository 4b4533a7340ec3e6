// What a connection remembers between commands, as commands see it: database, protocol, transaction, level, name.
// Belongs to the connection's worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "formats/protocol/request_cost.h"
#include "resp/writer.h"
#include "server/client/audited_commands.h"
#include "server/client/client_library.h"
#include "server/client/pubsub/subscriptions.h"
#include "server/client/watched_keys.h"
#include "server/config/listener.h"
#include "server/execution/task.h"
#include "server/table/command.h"
#include "server/table/level.h"

namespace capstan {

class Connection;
class ClientHost;

// One word that is zero for a connection in the ordinary state; everything else takes the slow path of dispatcher.cc.
enum SessionFlag : uint32_t {
  kStranger = 1u << 0,  // has to authenticate first
  kInMulti = 1u << 1,
  kReplyOff = 1u << 2,       // CLIENT REPLY OFF
  kReplySkipNext = 1u << 3,  // CLIENT REPLY SKIP was just executed
  kReplySkip = 1u << 4,      // … and this is the command it meant
  kAwaitsReader = 1u << 5,   // no command is taken before the client has read more replies (ReplyBacklog)
  kStalled = 1u << 6,        // no command is taken before all replies are out
  kPostponed = 1u << 7,      // no command is taken before CLIENT PAUSE ends, or a redirect has a leader to name
  kMonitoring = 1u << 8,
  kTracking = 1u << 16,
  kOwnLevel = 1u << 9,          // Session::consistency is set
  kLocalReads = 1u << 10,       // READONLY
  kClosing = 1u << 11,          // no command is taken; closed when the output is sent (or at once, if it is dead)
  kAwaitsReadIndex = 1u << 13,  // no command is taken before StalledReads resumes it
  kAwaitsQueue = 1u << 15,      // no command is taken before the Pipeline's queue is empty, or an error has been sent
  kSubscribed = 1u << 12,       // Session::subscriber is set
  kUserOptions = 1u << 17,      // Session::user_level has options that need a Task
  kInReserve = 1u << 18,        // it came beyond maxclients (ClientReserve)
  kAwaitsHangup = 1u << 24,     // no command is taken while DepartureWatch reads ahead after a freeze
  kAbandoned = 1u << 25,        // its commands are refused: see Connection::abandon()
};

// Told whether a command still waited when it was to be ended.
using Unblocked = std::move_only_function<void(bool)>;

// A command that keeps its connection waiting for something to happen (WAIT, BLPOP). Destroyed with the session, or
// when it has replied.
class BlockedCommand {
 public:
  virtual ~BlockedCommand() = default;
  // CLIENT UNBLOCK: replies what a timeout would, or an error. done: on this worker, perhaps before this returns.
  virtual void unblock(bool with_error, Unblocked done) = 0;
};

class Session {
 public:
  Session(Connection& owner, ClientHost& its_host, uint64_t its_id) : connection(owner), host(its_host), id(its_id) {}

  Connection& connection;
  ClientHost& host;
  const uint64_t id;        // unique in the life of the process, ascending
  uint64_t public_id = id;  // CLIENT ID: see public_client_id()

  uint32_t flags = 0;
  bool has(SessionFlag flag) const { return (flags & flag) != 0; }
  void set(SessionFlag flag, bool on = true) { flags = on ? flags | flag : flags & ~flag; }
  // Call it before a command. The one behind CLIENT REPLY SKIP gets no reply.
  void begin_skipped_reply() {
    if (has(kReplySkipNext)) flags = (flags & ~kReplySkipNext) | kReplySkip;
  }

  bool restricted = false;  // `user` lacks some permission
  // It has written at another level than STRONG: that it was answered does not say that a majority has it.
  bool wrote_alone = false;
  bool wants_rdb_only = false;  // REPLCONF rdb-only
  bool skips_filters = false;   // REPLCONF skip-filters

  // For STRONG reads at a follower: the ticket, how many bytes of the unprocessed input it covers, and when it was
  // taken.
  struct {
    uint64_t ticket = 0;
    size_t bytes = 0;
    int64_t since_ns = 0;
  } read_index;

  ListenerKind listener = ListenerKind::kPlain;  // the port that the client came through
  bool tls = false;                              // a RESP client on a TLS port
  Database database = 0;
  resp::Protocol protocol = resp::Protocol::kResp2;
  // Where the reply of the command that runs goes if it returns Outcome::kLater.
  ReplyAddress reply_address;
  // Requests keep to one shard, as in Redis Cluster.
  bool is_confined() const { return listener == ListenerKind::kRedirect; }
  // Whether CLUSTER sends its clients to this port: the redirect port, or the plain port of a node without one.
  bool is_on_port_of_cluster_clients() const;
  RequestOptions options() const { return {.confined = is_confined(), .no_touch = no_touch}; }
  RequestOrigin origin(uint64_t place, uint32_t part = 0) const;

  std::unique_ptr<BlockedCommand> blocked;

  // While it listens to anything (PubSub::subscribe).
  std::unique_ptr<Subscriber> subscriber;
  size_t subscriptions(TopicKind kind) const { return subscriber ? subscriber->count(kind) : 0; }

  // Kept up to date by AccessControl.
  std::shared_ptr<const acl::User> user;
  const Consistency* user_level = nullptr;  // of `user`, if it has one
  std::shared_ptr<const acl::ScriptCaller> script_caller;
  bool names_caller = false;  // scripts need it: the user is restricted, or is not the default one
  AuditedCommands audited;

  // CLIENT SETNAME, SETINFO, NO-EVICT, NO-TOUCH, CAPA.
  std::string name;
  std::string library_name;
  std::string library_version;
  ClientLibrary library;
  bool asked_for_role = false;   // with INFO REPLICATION
  bool uses_sentinel = false;    // its host did, when the connection last asked for the role
  bool asks_every_node = false;  // a cluster client on the plain port: see Quirk::kMayReadByZone
  bool no_evict = false;
  bool no_touch = false;
  bool has_literal_arguments = false;  // CONSISTENCY LITERAL
  bool follows_redirects = false;

  // "127.0.0.1:40384", "[::1]:40384", "/path:0".
  std::string peer_address;
  std::string_view peer_host() const { return std::string_view(peer_address).substr(0, peer_address.rfind(':')); }
  std::string local_address;
  bool unix_socket = false;
  int64_t created_ms = 0;
  int64_t last_interaction_ms = 0;
  const CommandSpec* last_command = nullptr;

  // MULTI … EXEC.
  std::vector<TransactionCommand> queue;
  size_t queue_bytes = 0;  // of memory
  RequestSize queue_size = {.commands = 0};
  std::string exec_spelling;  // of the running EXEC, for MONITOR
  size_t exec_commands = 0;   // the command that runs is one of so many of an EXEC; 0: it is not part of any
  bool queue_failed = false;  // a command was refused: EXEC answers EXECABORT
  WatchedKeys watched;
  // The strongest level of the queued commands that name one, and of the others.
  std::optional<Consistency> queue_named_level;
  std::optional<Consistency> queue_default_level;
  bool multi_named_level = false;
  void drop_queue() {
    queue.clear();
    queue_bytes = 0;
    queue_size = {.commands = 0};
  }
  void leave_multi() {
    drop_queue();
    queue_named_level.reset();
    queue_default_level.reset();
    multi_named_level = false;
    queue_failed = false;
    set(kInMulti, false);
  }

  // The heap memory that a client can make grow.
  size_t memory_bytes() const {
    return queue_bytes + queue_size.arguments * sizeof(std::string_view) +
           (queue.capacity() - queue.size()) * sizeof(TransactionCommand) + watched.memory_bytes() +
           (subscriber ? subscriber->memory_bytes() : 0) + name.size() + library_name.size() + library_version.size();
  }

  // CONSISTENCY <level> without a command; valid while kOwnLevel is set.
  Consistency consistency;
  // The level of a command that names none and matches no pattern.
  const Consistency& default_level(const Settings& settings) const {
    return has(kOwnLevel) ? consistency : user_level != nullptr ? *user_level : settings.levels.fallback();
  }
  // What the command that runs was asked to be (its prefix, the connection, a pattern, the default).
  Consistency effective;
};

inline constexpr uint64_t kClientIdStep = 10'000;
// Makes the Session::id of a client of that node unique in the cluster: the last four digits are the node's id.
uint64_t public_client_id(ClientHost& host, std::string_view node, uint64_t id);

// Whether CONFIG SET and the CLIENT subcommands on other connections cover all nodes (`command-scope`).
bool has_cluster_scope(const Session& session);

// The reply that a command owes when it has returned Outcome::kLater. Call it once, on the worker of the session that
// the command ran for; the session may be gone by then. Until then the session takes no further command.
class LaterReply {
 public:
  explicit LaterReply(const Session& session)
      : host_(&session.host), address_(session.reply_address), protocol_(session.protocol) {}

  resp::Protocol protocol() const { return protocol_; }
  // A whole reply.
  void send(std::string_view bytes) const;
  // Sends the reply that `write` writes in the client's protocol.
  void compose(absl::FunctionRef<void(resp::Writer&)> write) const;
  void send_count(uint64_t count) const { send(':' + std::to_string(count) + "\r\n"); }

 private:
  ClientHost* host_;
  ReplyAddress address_;
  resp::Protocol protocol_;
};

}  // namespace capstan
