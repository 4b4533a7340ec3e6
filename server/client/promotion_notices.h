// Tells clients with Quirk::kRemembersRole that this node has become a primary. Such a client reads the role anew when
// it reconnects, so its connection is closed, between two commands. A subscriber is first asked by a message. Belongs
// to the worker.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "server/client/reported_role.h"

namespace capstan {

class ClientContext;
class ClientSet;
class Connection;
class Redirector;

class PromotionNotices {
 public:
  PromotionNotices(ClientContext& context, ClientSet& clients, const Redirector& redirector)
      : context_(context), clients_(clients), redirector_(redirector) {}

  // INFO has told the client this node's role, by that rule.
  void note_report(uint64_t client, ReportedRole rule, bool is_primary);
  // Several times a second.
  void tick();

 private:
  struct Report {
    ReportedRole rule;
    int64_t told_ms;
    std::optional<int64_t> outdated_ms = std::nullopt;
    std::optional<int64_t> closed_ms = std::nullopt;
  };

  bool is_primary(ReportedRole rule) const;
  void correct_if_outdated(Connection& connection, Report& report) const;

  ClientContext& context_;
  ClientSet& clients_;
  const Redirector& redirector_;
  std::map<uint64_t, Report> replica_reports_;  // by client
};

}  // namespace capstan
