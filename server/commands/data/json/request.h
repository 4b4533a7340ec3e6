// What all JSON commands share: their limits, their errors and the form of their rows.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "formats/json/parser.h"
#include "formats/json/path.h"
#include "server/table/call.h"

namespace capstan::json {

inline constexpr std::string_view kMissingKey = "ERR could not perform this operation on a key that doesn't exist";

// One run of a command. A function of this folder that returns false has left the reason here, and that error then
// replaces whatever the command has replied so far. A Rejection ends the command in the same way.
class Request final : private WorkWatcher {
 public:
  explicit Request(Call& of) : call(of), reply_start_(of.reply().position()) {}
  Outcome run(bool (*command)(Request&));

  resp::Writer& reply() { return call.reply(); }
  bool is_resp3() { return reply().protocol() == resp::Protocol::kResp3; }
  bool check_reply_size() { return reply().position() - reply_start_ <= kMaxReplyBytes || fail(kReplyTooLarge); }

  // --- failures; all return false
  [[gnu::cold]] bool fail(std::string_view message);
  [[gnu::cold]] bool fail_arity();
  [[gnu::cold]] bool fail_missing(const Path& path, std::string_view suffix = {});
  bool fail_wrong_type();

  template <typename T>
  [[gnu::noinline]] bool take(Result<T>&& result, T& out) {
    if (!result) return fail(result.error().message);
    out = std::move(*result);
    return true;
  }

  // --- arguments
  bool at_most(size_t words) { return call.args.size() <= words || fail_arity(); }
  // An absent path is the legacy root.
  bool path_at(size_t index, Path& out);
  bool value_at(size_t index, Value& out);
  NewValue text_at(size_t index) { return NewValue::read(call.args[index], arguments_); }
  // Leaves `out` unchanged if the argument is absent.
  bool integer_at(size_t index, int64_t& out);

  Call& call;
  Budget budget{kMaxSteps, this};
  Size written;

 private:
  void on_work() override { call.eval().memory().poll(); }

  size_t reply_start_;
  Size arguments_;
  std::string error_;
  bool has_wrong_type_ = false;
};

// Unlike Writer::real(), it uses the shortest digits that read back as the same number.
void reply_double(resp::Writer& reply, double value);

template <bool (*command)(Request&)>
Outcome run_request(Call& call) {
  return Request(call).run(command);
}

inline constexpr std::string_view kKeyAndOptionalPath = "<key:key> [<path:string>]";

// A filter in a path can reveal any value, so the `key_use` of every row needs ACCESS.
inline constexpr CommandDefaults kJsonDefaults = {
    .keys = {1, 1, 1},
    .scope = Scope::kShard,
    .categories = "json",
    .group = "json",
    .complexity = "O(N) for N bytes in the values that the command reads or writes",
    .elements = ElementKind::kJson};

}  // namespace capstan::json
