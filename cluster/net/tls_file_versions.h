// Tells whether the files of a TLS context have changed, without reading them.
#pragma once

#include <string>

#include "cluster/net/tls_context.h"

namespace capstan::cluster {

// The text changes when one of the files is written or replaced, also behind a symbolic link, and when the CAs'
// directory gains or loses a file. It is constant if a file is a pipe, which can be read only once.
std::string tls_file_versions(const TlsOptions& options);

}  // namespace capstan::cluster
