// Which rules a node of protocol version 2 can parse. Such a node refuses a cluster map whose users name a command or a
// category that it does not know.
#pragma once

#include <string_view>

#include "base/result.h"

namespace capstan::acl {

// Takes the text of describe_users(). The error names the first rule that is too new.
Result<> check_for_older_nodes(std::string_view users);

}  // namespace capstan::acl
