// The directives of TLS (docs/reference/security.md). Nothing here reads a file.
#pragma once

#include "server/config/directives.h"

namespace capstan {

std::span<const Directive> tls_directives();
// Makes paths start at `dir`, and checks that the required files are named.
Result<> complete_tls_settings(Settings& settings);

}  // namespace capstan
