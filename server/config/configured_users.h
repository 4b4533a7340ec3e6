// The ACL users that a node's configuration defines: in its `user` lines, or in its `aclfile`.
#pragma once

#include "server/acl/users.h"
#include "server/config/settings.h"

namespace capstan {

// Reads the `aclfile` anew. Of several `user` lines for one name, the last counts.
Result<acl::Users> read_configured_users(const Settings& settings);

// CONFIG REWRITE: replaces the main file's `user` lines, unless they already define `users`. Returns the users that the
// next start will find. They may differ from `users` if an included file, a variable or a flag defines users too.
// `configured` is what it would have found before.
Result<acl::Users> rewrite_user_lines(const Settings& settings, const acl::Users& configured, const acl::Users& users);

}  // namespace capstan
