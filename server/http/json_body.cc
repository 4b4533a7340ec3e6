#include "server/http/json_body.h"

#include <simdjson.h>

namespace capstan::http {
namespace {

// This interface of simdjson builds no tree of its own. Its index of a body takes at most four times the body's size.
namespace ondemand = simdjson::ondemand;

static_assert(Request::kBodyPadding >= simdjson::SIMDJSON_PADDING);

constexpr size_t kMaxJsonDepth = 8;
constexpr size_t kMaxJsonTokens = 20'000;
constexpr std::string_view kJsonSpaces = " \t\r\n";

// Visits every value, because simdjson checks only those. Throws a simdjson_error or a Refusal.
class TreeBuilder {
 public:
  Json take_object(ondemand::object members, size_t depth) {
    count_tokens(2);
    Json result(Json::value_t::object);
    auto& object = result.get_ref<Json::object_t&>();
    for (ondemand::field member : members) {
      count_tokens(1);
      const std::string_view name = member.unescaped_key();
      const auto [place, is_new] = object.try_emplace(std::string(name));
      if (!is_new) throw given_twice(name);
      place->second = take(member.value(), depth + 1);
    }
    return result;
  }

 private:
  Json take(ondemand::value value, size_t depth) {
    if (depth > kMaxJsonDepth) throw Refusal("the JSON body is nested too deeply");
    const ondemand::json_type type = value.type();
    if (type == ondemand::json_type::object) return take_object(value.get_object(), depth);
    if (type == ondemand::json_type::array) return take_array(value.get_array(), depth);
    count_tokens(1);
    if (type == ondemand::json_type::string) return value.get_string().value();
    if (type == ondemand::json_type::boolean) return value.get_bool().value();
    if (type == ondemand::json_type::number) return take_number(value);
    if (!value.is_null().value()) throw simdjson::simdjson_error(simdjson::TAPE_ERROR);
    return nullptr;
  }

  Json take_array(ondemand::array items, size_t depth) {
    count_tokens(2);
    Json::array_t array;
    array.reserve(4);
    for (ondemand::value item : items) array.push_back(take(item, depth + 1));
    return array;
  }

  // simdjson 3.0 misreads fractions with over 19 digits, and reports no error.
  static Json take_number(ondemand::value value) {
    if (int64_t integer = 0; value.get_int64().get(integer) == simdjson::SUCCESS) return integer;
    const std::string_view token = value.raw_json_token();
    Json number = Json::parse(token.substr(0, token.find_last_not_of(kJsonSpaces) + 1), nullptr, false);
    if (!number.is_number()) throw simdjson::simdjson_error(simdjson::NUMBER_ERROR);
    return number;
  }

  void count_tokens(size_t count) {
    tokens_ += count;
    if (tokens_ > kMaxJsonTokens) throw Refusal(413, "TOO_LARGE", "the JSON body has too many elements");
  }

  size_t tokens_ = 0;
};

Refusal invalid_json(simdjson::error_code error, const std::string& place = {}) {
  // The names of these would blame a type, or the caller.
  const bool is_syntax = error == simdjson::TAPE_ERROR || error == simdjson::INCORRECT_TYPE;
  if (error == simdjson::INCOMPLETE_ARRAY_OR_OBJECT)
    return Refusal("the body is not valid JSON: it does not end with the brace that closes its object");
  return Refusal("the body is not valid JSON" + place + ": " +
                 (is_syntax ? "a value, comma, colon or bracket is wrong or missing" : simdjson::error_message(error)));
}

}  // namespace

Json parse_json_body(const Request& request) {
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  const std::string_view text = request.body.substr(request.body.starts_with(kByteOrderMark) ? 3 : 0);
  if (text.contains('\0')) throw Refusal("the JSON body has a zero byte; send it as UTF-8");
  const size_t first = text.find_first_not_of(kJsonSpaces);
  if (first == std::string_view::npos || text[first] != '{')
    throw Refusal("the body must be a JSON object, and begin with its brace");

  ondemand::parser parser;
  ondemand::document document;
  if (const auto error = parser.iterate(text.data(), text.size(), text.size() + Request::kBodyPadding).get(document))
    throw invalid_json(error);
  try {
    Json body = TreeBuilder().take_object(document.get_object(), 0);
    if (document.current_location().error() == simdjson::SUCCESS) throw simdjson::simdjson_error(simdjson::TAPE_ERROR);
    return body;
  } catch (const simdjson::simdjson_error& failure) {
    const char* at = nullptr;
    if (document.current_location().get(at) != simdjson::SUCCESS || at == text.data() + first)
      throw invalid_json(failure.error());
    throw invalid_json(failure.error(), " near byte " + std::to_string(at - request.body.data()));
  }
}

}  // namespace capstan::http
