#include "server/acl/denial.h"

namespace capstan::acl {

std::string_view Denial::kind() const {
  if (reason == Reason::kAuthentication) return "auth";
  if (reason == Reason::kCertificate) return "tls-cert";
  return reason == Reason::kCommand ? "command" : reason == Reason::kChannel ? "channel" : "key";
}

std::string Denial::object() const {
  return reason == Reason::kCommand ? command_full_name(*spec) : std::string(argument);
}

std::string Denial::client_error() const {
  const std::string lacks = "NOPERM this user has no permissions to ";
  switch (reason) {
    case Reason::kCommand:
      return lacks + "run the '" + object() + "' command";
    case Reason::kAllKeys:
      return lacks + "access all keys, which the '" + command_full_name(*spec) + "' command needs";
    case Reason::kSortBy:
      return "ERR BY option of SORT denied due to insufficient ACL permissions.";
    case Reason::kSortGet:
      return "ERR GET option of SORT denied due to insufficient ACL permissions.";
    case Reason::kAuthentication:
      return "WRONGPASS invalid username-password pair or user is disabled.";
    default:
      return lacks + "access one of the " + std::string(kind()) + "s used as arguments";
  }
}

std::string Denial::script_error() const {
  const std::string cannot = "ERR The user executing the script can't ";
  if (reason == Reason::kCommand) return cannot + "run this command or subcommand";
  if (reason == Reason::kKey) return cannot + "access at least one of the keys mentioned in the command arguments";
  return reason == Reason::kChannel ? cannot + "publish to the channel mentioned in the command" : client_error();
}

std::string Denial::exec_error() const {
  const std::string changed =
      "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is "
      "no longer allowed for the following reason: no permission to ";
  if (reason == Reason::kCommand) return changed + "execute the command or subcommand";
  if (reason == Reason::kChannel) return changed + "access one of the channels used as arguments";
  return changed + "touch the specified keys";
}

std::string Denial::dry_run_text() const {
  const std::string verb = reason == Reason::kCommand ? "run" : "access";
  return "This user has no permissions to " + verb + " the '" + object() + "' " + std::string(kind());
}

}  // namespace capstan::acl
