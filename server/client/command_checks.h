// The checks that a command passes before the dispatcher routes it: its consistency options are taken off, it must
// exist, fit and be allowed, and it may have to wait for EXEC or for the end of CLIENT PAUSE. Belongs to a worker.
#pragma once

#include <span>
#include <string_view>

#include "server/client/connection.h"
#include "server/execution/consistency_rules.h"
#include "server/table/command_cache.h"

namespace capstan {

class CommandChecks {
 public:
  // A command between parsing and running.
  struct Request {
    std::span<const std::string_view> words;
    const CommandSpec* spec = nullptr;
    bool own_level = false;  // the command names its level itself
    Consistency consistency;
  };
  // Whether the client has its answer already.
  enum class Next : bool { kGoOn, kAnswered };

  CommandChecks(ClientHost& host, const ConsistencyRules& rules, CommandCache& commands)
      : host_(host), rules_(rules), commands_(commands) {}

  // Completes a request of which only the words are set, or rejects it.
  Next validate(Connection& connection, Request& request);
  // True if CLIENT PAUSE holds the command back.
  bool postponed(const Connection& connection, const Request& request) const;
  // Applies the rules of the redirect port. Returns nullopt if the command has to wait for a leader.
  std::optional<Next> redirect(Connection& connection, const Request& request);
  // Queues the command if the connection is inside MULTI.
  Next queue(Connection& connection, const Request& request);
  // Reports a lock or a blocking command to ClientMistakes. `level` is weak, and the request does not name it.
  void note_weak_use(const Session& session, const CommandSpec& spec, std::span<const std::string_view> words,
                     Level level);
  // Replies an error, counts it, and makes an open transaction fail.
  void reject(Connection& connection, std::string_view message, const CommandSpec* spec = nullptr);

  Consistency level_of(const Session& session, const Request& request) const;
  Consistency level_of_transaction(const Session& session, const Request& exec) const;
  // Fails if a key of the request, or of the transaction that it runs, requires a stronger level than it has.
  Result<> check_level(const Session& session, const Request& request) const;
  // Whether the request is a write on a single node, and its reply has to wait for a sync although `appendfsync` is
  // `everysec`. Precondition: the request has its level, before any promotion to STRONG.
  bool awaits_sync(const Session& session, const Request& request) const;
  // The same for a command whose level is STRONG, if no key pattern decides that.
  bool awaits_sync(const Session& session, const CommandSpec& spec, bool has_own_level) const {
    return (has_own_level || session.has(kOwnLevel) || session.user_level != nullptr) && syncs_named_writes(spec.flags);
  }
  // The command's flags; of EXEC, together with those of the queued commands.
  static uint32_t flags_of(const Session& session, const CommandSpec& spec);
  static bool involves(const Session& session, const CommandSpec& spec, uint32_t flags) {
    return (flags_of(session, spec) & flags) != 0;
  }

  // --- the limit for one request. Inside MULTI, `size` is added to that of the queued commands.
  // A single command of fewer bytes is within the limit of any node.
  static constexpr size_t kLargeRequestBytes = 128 << 10;
  // If it returns true, the node makes room for the request.
  bool fits_in_memory(const Session& session, const RequestSize& size);
  void reject_as_too_large(Connection& connection, const RequestSize& size);

 private:
  bool syncs_named_writes(uint32_t flags) const;
  bool is_strong_by_rule(const Session& session, const CommandSpec& spec,
                         std::span<const std::string_view> words) const;
  Next strip_prefix(Connection& connection, Request& request);
  Next strip_trailing(Connection& connection, Request& request);
  Next check_misplaced_level(Connection& connection, const Request& request);
  Next resolve(Connection& connection, Request& request);
  Next check(Connection& connection, Request& request);

  ClientHost& host_;
  const ConsistencyRules& rules_;
  CommandCache& commands_;
};

}  // namespace capstan
