// The arguments of the hash commands that name their fields with FIELDS numfields field…. The parsers reply Redis'
// error themselves, and then return nullopt.
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "server/commands/data/common/expiry_time.h"
#include "server/commands/data/keys/expire_options.h"

namespace capstan {

using FieldList = std::span<const std::string_view>;

// HTTL, HPERSIST, HGETDEL and the like, which have no options.
std::optional<FieldList> parse_field_list(Call& call);

// HEXPIRE and its forms.
struct FieldExpireRequest {
  int64_t at_ms = 0;
  ExpireOptions condition;
  FieldList fields;
};
std::optional<FieldExpireRequest> parse_field_expire(Call& call, TimeForm form);

// HGETEX and HSETEX.
struct FieldAccessRequest {
  enum class Condition : uint8_t { kNone, kNoneExists, kAllExist };

  std::optional<int64_t> at_ms;  // EX, PX, EXAT or PXAT
  bool has_flag = false;         // HGETEX's PERSIST, or HSETEX's KEEPTTL
  Condition condition = Condition::kNone;
  std::optional<bool> key_must_exist;  // XX or NX
  FieldList fields;                    // of HSETEX: each followed by its value
};
std::optional<FieldAccessRequest> parse_hgetex(Call& call);
std::optional<FieldAccessRequest> parse_hsetex(Call& call);
// Whether HSETEX has NX, XX, FNX, FXX or KEEPTTL.
bool hsetex_is_conditional(std::span<const std::string_view> args);

}  // namespace capstan
