// Keeps foreign web pages from using the API through a user's browser.
#pragma once

#include <span>

#include "server/http/message.h"

namespace capstan::http {

// Throws a Refusal if another origin made the request, or if its Host could be a foreign DNS name that points here
// (DNS rebinding). `allowed_hosts`: glob patterns.
void check_host_and_origin(const Request& request, std::span<const std::string> allowed_hosts);

}  // namespace capstan::http
