// A connection's audited commands that have no reply yet. Each gets a second line in the audit log, with its outcome.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "server/client/audit_log.h"

namespace capstan {

class AuditedCommands {
 public:
  AuditedCommands() = default;
  AuditedCommands(const AuditedCommands&) = delete;
  ~AuditedCommands();

  bool empty() const { return open_.empty(); }
  // `place` is the connection's next one. `queued_at` is the command's position in a transaction.
  void add(AuditLog& log, AuditLog::Entry entry, uint64_t place, std::optional<size_t> queued_at) {
    open_.push_back({&log, std::move(entry), place, queued_at});
  }
  void replied(uint64_t place, std::string_view reply) {
    if (!open_.empty()) [[unlikely]]
      log_outcomes(place, reply);
  }

 private:
  struct Open {
    AuditLog* log;
    AuditLog::Entry entry;
    uint64_t place;
    std::optional<size_t> queued_at;
  };

  void log_outcomes(uint64_t place, std::string_view reply);

  std::vector<Open> open_;
};

}  // namespace capstan
