#include "server/http/stream.h"

#include <event2/bufferevent_ssl.h>

#include "cluster/net/openssl.h"

namespace capstan {

bufferevent* new_stream(event_base* base, int descriptor, const cluster::TlsContext* tls, cluster::ConnectionSide side,
                        const std::string& host) {
  bufferevent* stream = nullptr;
  if (tls == nullptr) {
    stream = bufferevent_socket_new(base, descriptor, BEV_OPT_CLOSE_ON_FREE);
  } else {
    SSL* const ssl = tls->new_connection(side, host);
    SSL_set_read_ahead(ssl, 0);  // libevent would not notice records that OpenSSL has buffered
    const auto state = SSL_is_server(ssl) != 0 ? BUFFEREVENT_SSL_ACCEPTING : BUFFEREVENT_SSL_CONNECTING;
    stream = bufferevent_openssl_socket_new(base, descriptor, ssl, state, BEV_OPT_CLOSE_ON_FREE);
  }
  CHECK(stream != nullptr);
  return stream;
}

std::string tls_failure(bufferevent* stream) {
  while (const unsigned long error = bufferevent_get_openssl_error(stream)) {
    if (ERR_GET_LIB(error) == ERR_LIB_SSL) return cluster::openssl_reason(error);
  }
  return {};
}

}  // namespace capstan
