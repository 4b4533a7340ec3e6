#include "server/client/client_reserve.h"

#include <algorithm>

#include "server/client/access_control.h"
#include "server/client/client_context.h"
#include "server/client/connection.h"
#include "server/config/descriptor_limit.h"

namespace capstan {
namespace {

// Tools and probes send these as they connect. Some libraries keep the application's commands queued only until their
// handshake succeeds, so theirs must not. One that polls INFO waits while that reports `loading:1`
// (commands/admin/info.cc), but goes on after NOPERM.
bool is_allowed_greeting(const Session& session, std::string_view name, const CommandSpec& spec,
                         std::span<const std::string_view> words) {
  constexpr std::string_view kGreetings[] = {"auth", "client", "command", "hello", "quit", "readonly", "select"};
  if (spec.is(kNamesLibrary)) return !ClientLibrary::has(words[3], Quirk::kIgnoresNamingErrors);
  if (name == "info") return session.has(kStranger) || AccessControl::allows(session, spec, words);
  return std::ranges::contains(kGreetings, name);
}

}  // namespace

void ClientReserve::add(Connection& connection) {
  if (take_ordinary_place(connection)) return;
  // Applications that reconnect in a loop must not displace an administrator or a probe.
  const auto priority = [](const Guest& guest) {
    constexpr int64_t kHeadStartMs = 60'000;
    const bool is_preferred = guest.is_administrator || guest.connection->gateway() != nullptr;
    return guest.connection->session.last_interaction_ms + (is_preferred ? kHeadStartMs : 0);
  };
  if (guests_.size() == kReservedClients) refuse(*std::ranges::min(guests_, {}, priority).connection);
  connection.session.set(kInReserve);
  guests_.push_back({&connection});
}

void ClientReserve::remove(Connection& connection) {
  if (!connection.session.has(kInReserve)) return context_.shared().dismiss_client();
  std::erase_if(guests_, [&](const Guest& guest) { return guest.connection == &connection; });
  connection.session.set(kInReserve, false);
}

bool ClientReserve::take_ordinary_place(Connection& connection) {
  if (!context_.shared().admit_client(context_.settings().max_clients)) return false;
  ++context_.figures()["total_connections_received"];
  if (connection.session.has(kInReserve)) remove(connection);
  return true;
}

bool ClientReserve::admits(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words) {
  if (take_ordinary_place(connection)) return true;
  const std::string full_name = command_full_name(spec);
  const std::string name = full_name.substr(0, full_name.find('|'));
  const bool administers = (spec.flags & kAdmin) != 0 || name == "capstan";
  Guest& guest = *std::ranges::find(guests_, &connection, &Guest::connection);
  guest.is_administrator |=
      administers && !connection.session.has(kStranger) && AccessControl::allows(connection.session, spec, words);
  if (guest.is_administrator || administers || is_allowed_greeting(connection.session, name, spec, words)) return true;
  ++context_.figures()["rejected_connections"];
  connection.close_after_output();
  return false;
}

void ClientReserve::tick() {
  constexpr int64_t kSilenceMs = 1000;
  for (const Guest& guest : std::vector(guests_)) {
    const Session& session = guest.connection->session;
    if (take_ordinary_place(*guest.connection) || session.last_command != nullptr) continue;
    if (context_.turn().monotonic_now_ms() - session.created_ms >= kSilenceMs) refuse(*guest.connection);
  }
}

// The error must not pass for the reply of a command that has run. Between two INFOs, ioredis would throw it as an
// uncaught exception.
void ClientReserve::refuse(Connection& connection) {
  if (!connection.session.has(kClosing)) ++context_.figures()["rejected_connections"];
  const CommandSpec* const last = connection.session.last_command;
  const bool may_be_polling = last != nullptr && last->name == "info";
  if (!may_be_polling && connection.gateway() == nullptr && connection.outstanding() == 0 && !connection.has_output()) {
    connection.push('-' + std::string(kTooManyClientsError) + "\r\n");
    connection.send();
  }
  connection.close_now();
}

}  // namespace capstan
