#include "server/http/data_api.h"

#include <absl/strings/str_split.h>

#include "server/client/client_host.h"
#include "server/client/dispatcher.h"
#include "server/http/idempotency.h"

namespace capstan::http {
namespace {

std::string take_string(Json& json) { return std::move(json.get_ref<std::string&>()); }

Exchange exchange_for(KeyOperation::Type type, ApiCall& call) {
  static constexpr char kRawType[] = "application/octet-stream";
  KeyOperation operation(type, call.parameters);
  const bool raw = type == KeyOperation::Type::kGet && call.request.header("accept").starts_with(kRawType);
  Exchange exchange;
  exchange.add(operation.command(), take_level(call, {&operation.key, 1}, type == KeyOperation::Type::kGet));
  exchange.respond = [done = std::move(operation), raw](Json& replies) mutable {
    Json& reply = replies.at(0);
    if (!raw || done.failure(reply)) return done.take_result(reply).response();
    return Response{
        200, ResponseBody(take_string(reply.at(0))), kRawType, {"Capstan-Version", take_string(reply.at(1))}};
  };
  return exchange;
}

// Responds with the command's error, or with the key and the members that `describe` makes of the reply.
Exchange exchange_about(const std::string& key, const Words& command, const Words& level,
                        Json (*describe)(Json& reply, const Json& writers), bool with_writers = false) {
  Exchange exchange;
  exchange.add(command, level);
  if (with_writers) exchange.add({"CAPSTAN", "HEALTH", "WRITERS"});
  exchange.respond = [key, describe](Json& replies) {
    const Json writers = replies.size() > 1 ? replies[1].value("entries", Json()) : Json();
    ApiResult result =
        is_error(replies.at(0)) ? api_error(replies.at(0)) : ApiResult{200, describe(replies.at(0), writers)};
    set_key(result.body, key);
    return std::move(result).response();
  };
  return exchange;
}

// In a conflict between types, the other types are only named.
Json describe_siblings(Json& siblings, const Json& writers) {
  Json list = Json::array();
  for (Json& sibling : siblings) {
    Json entry = {{"writer", sibling.at(1)}, {"timestamp_ms", sibling.at(2)}, {"value", nullptr}};
    for (const Json& known : writers) {
      if (known.at("writer") == sibling.at(1)) entry.update(known);
    }
    if (sibling.at(0).is_array()) {
      entry["type"] = sibling.at(0).at(0);
    } else {
      set_value(entry, take_string(sibling.at(0)));
    }
    list.push_back(std::move(entry));
  }
  return list;
}

Words sibling_command(const char* name, const std::string& key, Parameters& parameters) {
  const std::optional<std::string> field = parameters.take("field");
  return field ? Words{name, key, "FIELD", *field} : Words{name, key};
}

}  // namespace

KeyOperation::KeyOperation(Type its_type, Parameters& parameters)
    : type(its_type), key(parameters.take_key()), if_version(parameters.take("if-version")) {
  if (type != Type::kPut) return;
  value = parameters.take_value();
  ttl_ms = parameters.take_milliseconds("ttl", "s");
}

Words KeyOperation::command() const {
  Words words;
  words.reserve(3);
  words.emplace_back(type == Type::kGet ? "KV.GET" : type == Type::kPut ? "KV.PUT" : "KV.DELETE");
  words.push_back(key);
  if (type == Type::kGet) return words;
  if (type == Type::kPut) words.push_back(value);
  if (if_version) words.insert(words.end(), {"IFVERSION", *if_version});
  if (ttl_ms) words.insert(words.end(), {"PX", std::to_string(*ttl_ms)});
  return words;
}

std::optional<ApiResult> KeyOperation::failure(const Json& reply) const {
  if (is_error(reply)) {
    ApiResult error = api_error(reply);
    if (classify_error(error_text(reply)).reason == ErrorClass::Reason::kConflict)
      error.body["error"] = "concurrent values: list and resolve them at /siblings/{key}";
    return error;
  }
  if (reply.is_null() || (type == Type::kDelete && reply == 0))
    return api_error(404, "NOT_FOUND", "there is no such key");
  if (type == Type::kGet && if_version && reply.at(1) != *if_version)
    return api_error(412, "MISMATCH", "the key does not have that version");
  return std::nullopt;
}

ApiResult KeyOperation::take_result(Json& reply) {
  ApiResult result = failure(reply).value_or(ApiResult());
  set_key(result.body, std::move(key));
  if (result.status != 200) return result;
  if (type == Type::kDelete) {
    result.body["value"] = result.body["version"] = nullptr;
  } else {
    set_value(result.body, type == Type::kGet ? take_string(reply.at(0)) : std::move(value));
    result.body["version"] = std::move(type == Type::kGet ? reply.at(1) : reply);
  }
  return result;
}

Words RequestLevel::prefix(std::string_view token) const {
  if (token.empty() && !is_given) return {};
  Consistency named = consistency;
  if (!token.empty()) named.level = Level::kStrong;
  Words words = absl::StrSplit("CONSISTENCY " + named.to_string(), ' ');
  if (!token.empty()) words.insert(words.end(), {"ONCE", std::string(token)});
  return words;
}

RequestLevel RequestLevel::for_request(bool reads) const {
  constexpr Quorum kOne{Quorum::Kind::kNumber, 1};
  RequestLevel level = *this;
  if (!reads && consistency.read_use != ReadUse::kNamed && consistency.read != kOne) level.consistency.read = {};
  return level;
}

std::optional<Quorum> take_quorum(Parameters& parameters, std::string_view name) {
  const std::optional<std::string> text = parameters.take(name);
  if (!text) return std::nullopt;
  if (const std::optional<Quorum> quorum = parse_quorum(*text)) return quorum;
  throw Refusal(in_quotes(name) + " must be a number from 1, quorum, all, local_quorum or each_quorum");
}

RequestLevel take_request_level(ApiCall& call, std::span<const std::string> keys) {
  const std::optional<std::string> name = call.parameters.take("consistency");
  const std::optional<Quorum> write = take_quorum(call.parameters, "w");
  const std::optional<Quorum> read = take_quorum(call.parameters, "r");
  const std::optional<int64_t> timeout_ms = call.parameters.take_milliseconds("timeout", "ms");
  std::string key(usable_idempotency_key(call));
  const bool is_given = name || write || read || timeout_ms;
  if (!is_given && key.empty()) return {};
  Consistency consistency;
  if (name) {
    const std::optional<Level> level = parse_level(*name);
    if (!level) throw Refusal("'consistency' must be strong, eventual or local, not " + in_quotes(*name));
    consistency.level = *level;
    if (level != Level::kStrong) key.clear();
  } else {
    std::vector<std::string_view> words{"mget"};
    words.insert(words.end(), keys.begin(), keys.end());
    consistency = call.session.host.dispatcher().consistency_rules().configured_level(command_by_full_name("mget"),
                                                                                      words, call.session.user_level);
  }
  consistency.write = write.value_or(consistency.write);
  consistency.read = read.value_or(consistency.read);
  if (read) consistency.read_use = ReadUse::kNamed;
  consistency.timeout_ms = timeout_ms.value_or(consistency.timeout_ms);
  return {std::move(consistency), is_given, std::move(key)};
}

Words take_level(ApiCall& call, std::span<const std::string> keys, bool reads) {
  const RequestLevel level = take_request_level(call, keys).for_request(reads);
  if (!level.key.empty()) call.coverage = KeyCoverage::kWhole;
  return level.prefix(level.key);
}

Exchange get_key(ApiCall& call) { return exchange_for(KeyOperation::Type::kGet, call); }

Exchange put_key(ApiCall& call) { return exchange_for(KeyOperation::Type::kPut, call); }

Exchange delete_key(ApiCall& call) { return exchange_for(KeyOperation::Type::kDelete, call); }

Exchange get_siblings(ApiCall& call) {
  const std::string key = call.parameters.take_key();
  const Words command = sibling_command("SIBLINGS", key, call.parameters);
  const auto describe = [](Json& reply, const Json& writers) {
    return Json{{"context", reply.at(0)}, {"siblings", describe_siblings(reply.at(1), writers)}};
  };
  const bool with_writers = call.parameters.take_boolean("writers").value_or(false);
  return exchange_about(key, command, take_level(call, {&key, 1}, true), describe, with_writers);
}

Exchange put_siblings(ApiCall& call) {
  const std::string key = call.parameters.take_key();
  const std::optional<std::string> context = call.parameters.take("context");
  if (!context) throw Refusal("'context' is missing; GET /siblings/{key} returns it");
  Words command = sibling_command("RESOLVE", key, call.parameters);
  command.insert(command.end(), {"CONTEXT", *context, call.parameters.take_value()});
  return exchange_about(key, command, take_level(call, {&key, 1}, false), [](Json&, const Json&) {
    return Json{{"resolved", true}};
  });
}

Exchange get_replicas(ApiCall& call) {
  const std::string key = call.parameters.take_key();
  const auto describe = [](Json& replicas, const Json& writers) {
    for (Json& replica : replicas) {
      replica["siblings"] = describe_siblings(replica["siblings"], writers);
      replica["ttl_ms"] = replica["ttl-ms"] < 0 ? Json() : replica["ttl-ms"];
      replica.erase("ttl-ms");
    }
    return Json{{"replicas", std::move(replicas)}};
  };
  return exchange_about(key, {"CAPSTAN", "KEY", key}, {}, describe,
                        call.parameters.take_boolean("writers").value_or(false));
}

}  // namespace capstan::http
