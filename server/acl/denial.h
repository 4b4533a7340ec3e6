// Why a request was refused, and Redis' wording for it in each context.
#pragma once

#include <string>

#include "server/table/command.h"

namespace capstan::acl {

enum class Context : uint8_t { kTopLevel, kMulti, kScript };

struct Denial {
  // If several selectors refuse a command, the latest of these reasons is reported.
  enum class Reason : uint8_t { kCommand, kKey, kAllKeys, kSortBy, kSortGet, kChannel, kAuthentication, kCertificate };

  Reason reason;
  const CommandSpec* spec;
  std::string_view argument = {};  // the key, pattern or channel; a view of the command's word
  size_t position = 0;             // of that word

  // For ACL LOG: "command", "key", "channel", "auth" or "tls-cert", and its name.
  std::string_view kind() const;
  std::string object() const;

  std::string client_error() const;
  std::string script_error() const;
  // Of a queued command that has lost its permission before EXEC.
  std::string exec_error() const;
  std::string dry_run_text() const;
};

}  // namespace capstan::acl
