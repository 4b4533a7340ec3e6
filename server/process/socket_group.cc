#include "server/process/socket_group.h"

#include <grp.h>

namespace capstan {

Result<gid_t> find_socket_group(const std::string& name) {
  if (name.empty()) return static_cast<gid_t>(-1);
  const group* const found = getgrnam(name.c_str());
  if (found == nullptr) return Error{ErrorCode::kInvalid, "unixsocketgroup " + name + ": the system has no such group"};
  return found->gr_gid;
}

}  // namespace capstan
