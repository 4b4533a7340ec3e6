#include "server/table/call.h"

namespace capstan {

Outcome reply_error(Call& call, std::string_view message) {
  call.reply().error(message);
  return Outcome::kDone;
}

Outcome reply_wrong_arity(Call& call, const CommandSpec& spec) { return reply_error(call, wrong_arity(spec)); }

Outcome reply_wrong_type(Call& call) {
  return reply_error(call, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

Outcome reply_syntax_error(Call& call) { return reply_error(call, "ERR syntax error"); }

Outcome reply_not_integer(Call& call) { return reply_error(call, "ERR value is not an integer or out of range"); }

}  // namespace capstan
