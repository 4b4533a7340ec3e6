// The options that a request takes from its connection to each of its commands. RequestOrigin, TransactionHeader and
// Call copy them whole. A new option needs a source (Session::options()), and a place in the three peer formats:
// forwarding.cc, call_batches.cc and branch_messages.cc.
#pragma once

#include <type_traits>

namespace capstan {

struct RequestOptions {
  bool confined = false;  // to one shard, as on the redirect port
  bool no_touch = false;  // CLIENT NO-TOUCH: the request does not count as a use of its keys

  bool operator==(const RequestOptions&) const = default;
  // The options of a transaction's branches, which are never confined. Requests can share a transaction only if they
  // agree in these.
  RequestOptions for_branches() const {
    RequestOptions options = *this;
    options.confined = false;
    return options;
  }
};

// Every command copies them, and passes them in a register.
static_assert(std::is_trivially_copyable_v<RequestOptions> && sizeof(RequestOptions) <= sizeof(void*));

}  // namespace capstan
