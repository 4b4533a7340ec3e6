// A worker's copy of the ACL users. It authenticates the worker's connections, checks their commands, and applies
// changes of users to them.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <tuple>

#include "server/client/session.h"

struct ssl_st;  // OpenSSL's SSL

namespace capstan {

namespace acl {
enum class Context : uint8_t;
struct Author;
struct Denial;
}  // namespace acl

class AccessControl {
 public:
  using Words = std::span<const std::string_view>;
  using UserSnapshot = std::shared_ptr<const acl::User>;
  using Users = std::map<std::string, UserSnapshot, std::less<>>;

  explicit AccessControl(ClientHost& host) : host_(host) {}

  // Both disconnect the clients whose user is gone, or who subscribe to a channel that they have lost.
  void adopt_users(Users defined);
  void adopt_settings();
  // With `requirepass` applied, and with the recovery user.
  const Users& users() const { return users_; }

  // --- authentication
  const acl::User& default_user(const Session& session) const;
  // Gives the session the default user, and requires AUTH unless that is enabled and has no password.
  void reset(Session& session);
  // After reset(): applies tls-auth-clients-user. `tls` is nullptr for a plain connection.
  void log_in_by_certificate(Session& session, const ssl_st* tls);
  // For AUTH and HELLO. Returns false after replying the error.
  bool authenticate(Call& call, std::string_view name, std::string_view password);
  // Lifts all checks until reset(), for commands that the server itself chooses.
  static void trust(Session& session);
  static const std::string& user_name(const Session& session);
  acl::Author author(const Session& session) const;

  // --- permissions. `words` has no consistency options, and its arity fits.
  static bool allows(const Session& session, const CommandSpec& spec, Words words) {
    return !session.restricted || user_allows(session, spec, words);
  }
  // For the fast path. A script that names its caller cannot take it, because that needs a Task.
  static bool allows_fast(const Session& session, const CommandSpec& spec, Words words) {
    if (!session.names_caller) [[likely]]
      return true;
    return (spec.flags & kScripting) == 0 && allows(session, spec, words);
  }
  // Returns the error and logs it, or returns nothing.
  std::string refusal(Session& session, const CommandSpec& spec, Words words);
  // At EXEC: each queued command that has lost its permission is replaced by one that replies the error.
  void recheck_queue(Session& session);
  // Returns nullptr unless Session::names_caller is set.
  static std::shared_ptr<const acl::ScriptCaller> script_caller(Session& session);
  void log(const acl::Denial& denial, acl::Context context, std::string_view user, std::string client_info);

 private:
  static bool user_allows(const Session& session, const CommandSpec& spec, Words words);
  UserSnapshot find(const Session& session, std::string_view name) const;
  void update_users();
  void update(Connection& connection);

  ClientHost& host_;
  Users defined_;
  Users users_;
  // The settings that users_ was built from: requirepass, the recovery password and the sentinel port's.
  std::optional<std::tuple<std::string, std::string, std::optional<std::string>>> passwords_;
  UserSnapshot sentinel_default_;  // if the sentinel port has its own password
};

}  // namespace capstan
