#include "server/commands/data/hashes/field_arguments.h"

#include <string>
#include <utility>

#include "formats/rdb/format.h"
#include "formats/rdb/import_state.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/strings/set_options.h"

namespace capstan {
namespace {

std::nullopt_t refuse_fields(Call& call, std::string_view error) {
  reply_error(call, error);
  return std::nullopt;
}

std::nullopt_t refuse_word(Call& call, size_t index) {
  return refuse_fields(call, std::string("ERR unknown argument: ").append(call.args[index]));
}

// An import holds deadlines back by moving them far into the future, also if its user may not mark the target.
std::optional<int64_t> deadline_argument(Call& call, size_t index, TimeForm form) {
  const std::optional<int64_t> amount = integer_argument(call, index);
  if (!amount) return std::nullopt;
  if (*amount < 0) return refuse_fields(call, "ERR invalid expire time, must be >= 0");
  const std::optional<int64_t> at_ms = expiry_at_ms(*amount, form, call.eval().now_ms());
  if (at_ms && (*at_ms <= rdb::kMaxFieldDeadlineMs || rdb::is_held_time(*at_ms))) return at_ms;
  reply_invalid_expiry(call);
  return std::nullopt;
}

// Reads the block whose word FIELDS is at `index` into `fields`, and moves `index` to its last argument.
bool read_field_block(Call& call, size_t& index, size_t per_field, std::string_view count_error, FieldList& fields) {
  const auto fail = [&](std::string_view error) {
    reply_error(call, error);
    return false;
  };
  if (!fields.empty()) return fail("ERR FIELDS keyword specified multiple times");
  if (index + 1 == call.args.size()) return fail(wrong_arity(*call.spec));
  const int64_t count = resp::parse_integer(call.args[index + 1]).value_or(0);
  if (count < 1 || count > INT32_MAX) return fail(count_error);
  const size_t arguments = static_cast<size_t>(count) * per_field;
  if (arguments > call.args.size() - index - 2) return fail("ERR wrong number of arguments");
  fields = call.args.subspan(index + 2, arguments);
  index += 1 + arguments;
  return true;
}

std::optional<FieldAccessRequest> parse_field_access(Call& call, bool sets) {
  using Condition = FieldAccessRequest::Condition;
  const std::string_view flag = sets ? "KEEPTTL" : "PERSIST";
  FieldAccessRequest request;
  for (size_t i = 2; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    if (same_word(word, "fields")) {
      if (!read_field_block(call, i, sets ? 2 : 1, "ERR invalid number of fields", request.fields)) return std::nullopt;
    } else if (const auto form = time_option(word); form || same_word(word, sets ? "keepttl" : "persist")) {
      if (request.at_ms || request.has_flag) {
        return refuse_fields(
            call, std::string("ERR Only one of EX, PX, EXAT, PXAT or ").append(flag) + " arguments can be specified");
      }
      request.has_flag = !form;
      if (!form) continue;
      if (++i == call.args.size()) return refuse_fields(call, "ERR missing expire time");
      request.at_ms = deadline_argument(call, i, *form);
      if (!request.at_ms) return std::nullopt;
    } else if (const bool exists = same_word(word, "xx"); sets && (exists || same_word(word, "nx"))) {
      if (std::exchange(request.key_must_exist, exists) == !exists) return refuse_fields(call, "ERR syntax error");
    } else if (sets && (same_word(word, "fnx") || same_word(word, "fxx"))) {
      if (request.condition != Condition::kNone)
        return refuse_fields(call, "ERR Only one of FXX or FNX arguments can be specified");
      request.condition = same_word(word, "fnx") ? Condition::kNoneExists : Condition::kAllExist;
    } else {
      return refuse_word(call, i);
    }
  }
  if (request.fields.empty()) return refuse_fields(call, "ERR missing FIELDS argument");
  return request;
}

}  // namespace

std::optional<FieldList> parse_field_list(Call& call) {
  if (!same_word(call.args[2], "fields"))
    return refuse_fields(call, "ERR Mandatory argument FIELDS is missing or not at the right position");
  const int64_t count = resp::parse_integer(call.args[3]).value_or(0);
  if (count < 1) return refuse_fields(call, "ERR Number of fields must be a positive integer");
  if (static_cast<size_t>(count) != call.args.size() - 4)
    return refuse_fields(call, "ERR The `numfields` parameter must match the number of arguments");
  return call.args.subspan(4);
}

std::optional<FieldExpireRequest> parse_field_expire(Call& call, TimeForm form) {
  const std::optional<int64_t> at_ms = deadline_argument(call, 2, form);
  if (!at_ms) return std::nullopt;
  FieldExpireRequest request{*at_ms};
  unsigned conditions = 0;
  for (size_t i = 3; i < call.args.size(); ++i) {
    if (bool* const condition = request.condition.flag_named(call.args[i])) {
      conditions += !std::exchange(*condition, true);
      continue;
    }
    if (!same_word(call.args[i], "fields")) return refuse_word(call, i);
    if (request.fields.empty() && i + 2 >= call.args.size())
      return refuse_fields(call, "ERR FIELDS requires at least numfields and one field argument");
    if (!read_field_block(call, i, 1, "ERR Parameter `numFields` should be greater than 0", request.fields))
      return std::nullopt;
  }
  if (request.fields.empty()) return refuse_fields(call, "ERR missing FIELDS argument");
  if (conditions > 1) return refuse_fields(call, "ERR Multiple condition flags specified");
  return request;
}

std::optional<FieldAccessRequest> parse_hgetex(Call& call) { return parse_field_access(call, false); }

std::optional<FieldAccessRequest> parse_hsetex(Call& call) { return parse_field_access(call, true); }

bool hsetex_is_conditional(std::span<const std::string_view> args) {
  for (size_t i = 2; i + 1 < args.size(); i += 2) {
    if (same_word(args[i], "fields")) {
      const int64_t count = resp::parse_integer(args[i + 1]).value_or(0);
      if (count < 1 || count > INT32_MAX) return true;
      i += 2 * static_cast<size_t>(count);
    } else if (!time_option(args[i])) {
      return true;
    }
  }
  return args.size() % 2 != 0;  // only the options without a value make the count odd
}

}  // namespace capstan
