// The group of the Unix socket (unixsocketgroup).
#pragma once

#include <sys/types.h>

#include <string>

#include "base/result.h"

namespace capstan {

// For an empty name, returns the value with which chown() keeps a file's group.
Result<gid_t> find_socket_group(const std::string& name);

}  // namespace capstan
