// Writes administrative and destructive commands, and failed logins, to the server's log. Any thread may use it.
//
// Each command, and each host that fails to log in, has a rate limit of its own, so that a flood hides nothing else.
#pragma once

#include <map>
#include <mutex>
#include <span>
#include <string>

#include "base/ids.h"
#include "server/table/command.h"

namespace capstan {

class Session;

class AuditLog {
 public:
  using Words = std::span<const std::string_view>;
  enum class Source : uint8_t { kClient, kScript, kDenied };
  struct Actor {
    std::string user;  // empty: unknown
    std::string address;
  };

  struct Entry {
    std::string name;  // of the command
    std::string text;  // the line without its event
  };

  AuditLog() = default;
  AuditLog(const AuditLog&) = delete;
  ~AuditLog() { tick(INT64_MAX); }

  static bool covers(const CommandSpec& spec, Words words);
  static Actor actor_of(const Session& session);

  // "ok", or the error's code.
  static std::string outcome_of(std::string_view reply);

  // Returns nullopt for a subscription to the feed. Precondition: covers(spec, words).
  std::optional<Entry> command(Source source, const Actor& actor, std::optional<Database> database,
                               const CommandSpec& spec, Words words);
  void outcome(const Entry& entry, std::string_view result);
  void failed_login(const Actor& actor);
  // Ends the period of the rate limits when it is due, and reports the omitted lines.
  void tick(int64_t now_ms);

 private:
  struct Usage {
    uint64_t written = 0;
    uint64_t omitted = 0;
    std::string last_omitted;
  };
  using Usages = std::map<std::string, Usage>;

  void subscription(const Actor& actor, std::string_view name, bool has_lease);
  static void write(Usage& usage, uint64_t limit, std::string line);

  std::mutex mutex_;
  int64_t period_start_ms_ = 0;
  Usages commands_;                                          // by source and name
  Usages logins_;                                            // by host
  std::map<std::string, std::optional<bool>> feed_readers_;  // whether each is subscribed
};

}  // namespace capstan
