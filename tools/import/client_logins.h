// Checks that the clients of a Redis can log in to the target without a change of their configuration.
#pragma once

#include "tools/connection/server_connection.h"

namespace capstan::tools {

// Throws unless the target has the user of each connected application, with the same passwords.
void require_same_logins(ServerConnection& redis, ServerConnection& target);

}  // namespace capstan::tools
