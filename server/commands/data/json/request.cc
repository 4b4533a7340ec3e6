#include "server/commands/data/json/request.h"

#include "base/number_text.h"
#include "formats/json/parser.h"

namespace capstan::json {

Outcome Request::run(bool (*command)(Request&)) {
  try {
    if (command(*this)) return Outcome::kDone;
  } catch (const Rejection& rejection) {
    error_ = rejection.message;
  }
  reply().out().truncate(reply_start_);
  return has_wrong_type_ ? reply_wrong_type(call) : reply_error(call, error_);
}

bool Request::fail(std::string_view message) {
  error_ = message;
  return false;
}

bool Request::fail_arity() { return fail(wrong_arity(*call.spec)); }

bool Request::fail_missing(const Path& path, std::string_view suffix) {
  return fail(std::string("ERR Path '").append(path.text).append("' does not exist").append(suffix));
}

bool Request::fail_wrong_type() {
  has_wrong_type_ = true;
  return false;
}

bool Request::path_at(size_t index, Path& out) {
  return take(parse_path(index < call.args.size() ? call.args[index] : ".", budget), out);
}

bool Request::value_at(size_t index, Value& out) { return take(parse(call.args[index], arguments_), out); }

bool Request::integer_at(size_t index, int64_t& out) {
  if (index >= call.args.size()) return true;
  const std::optional<int64_t> value = parse_integer(call.args[index]);
  if (!value) return fail("ERR value is not an integer or out of range");
  out = *value;
  return true;
}

void reply_double(resp::Writer& reply, double value) {
  std::string text;
  append_json_number(text, value);
  if (text.ends_with(".0")) text.resize(text.size() - 2);
  if (reply.protocol() == resp::Protocol::kResp2) return reply.bulk(text);
  reply.raw(",");
  reply.raw(text.append("\r\n"));
}

}  // namespace capstan::json
