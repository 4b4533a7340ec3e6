// Bufferevents on a socket, plain or with TLS, for MIGRATE.
#pragma once

#include <event2/bufferevent.h>

#include "cluster/net/tls_context.h"

namespace capstan {

// The stream owns the descriptor. `tls` is nullptr for a plain stream.
bufferevent* new_stream(event_base* base, int descriptor, const cluster::TlsContext* tls, cluster::ConnectionSide side,
                        const std::string& host = {});
// Why TLS failed; empty if it has not.
std::string tls_failure(bufferevent* stream);

}  // namespace capstan
