#include "tools/export/target_support.h"

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/text.h"

namespace capstan::tools {
namespace {

// Says which commands are unknown, or else which are denied. Returns an empty string if all can run. Commas separate
// the examples.
std::string command_problem(ServerConnection& server, const std::string& examples) {
  constexpr const char* kScript = R"lua(
    local unknown, denied = {}, {}
    for example in ARGV[1]:gmatch('[^,]+') do
      local words = {}
      for word in example:gmatch('%S+') do words[#words + 1] = word end
      local known, allowed = pcall(redis.acl_check_cmd, unpack(words))
      if not known or allowed ~= true then table.insert(known and denied or unknown, words[1]) end
    end
    return {table.concat(unknown, ', '), table.concat(denied, ', ')})lua";
  const std::vector<std::string> names = server.call({"EVAL_RO", kScript, "0", examples});
  if (!names.at(0).empty()) return "the target has no " + names[0] + "; look for rename-command in its configuration";
  return names.at(1).empty() ? "" : "the target's user needs these commands on all keys: " + names[1];
}

constexpr const char* kRequiredCommands =
    "MULTI, EXEC, COMMAND,"
    "EVALSHA s 0, SELECT 0, SCAN 0, TYPE k, EXISTS k, UNLINK k, PERSIST k, PEXPIREAT k 1, PEXPIRETIME k,"
    "SET k v, SETRANGE k 0 v, HSET k f v, HGET k f, HMGET k f, HDEL k f, HSCAN k 0, HINCRBY k f 1, SADD k v, SREM k v,"
    "ZADD k 1 v, ZREM k v, LPUSH k v, RPUSH k v, LLEN k, LINDEX k 0, LRANGE k 0 0, LSET k 0 v, LREM k 0 v, LTRIM k 0 0,"
    "LINSERT k AFTER v v, XADD k 1 f v, XDEL k 1, XLEN k, XRANGE k - +, XREVRANGE k + -, XTRIM k MAXLEN 0, XSETID k 1,"
    "XACK k g 1, XCLAIM k g c 0 1, XGROUP CREATE k g 0, XGROUP DESTROY k g, XGROUP SETID k g 0,"
    "STRLEN k, GETRANGE k 0 0, SETBIT k 0 1, LPOP k, RPOP k, XGROUP CREATECONSUMER k g c, XGROUP DELCONSUMER k g c";

// An entry of COMMAND has the name, the flags at index 2, and the subcommands at index 9.
void add_write_commands(const Json& entries, std::vector<std::string>& names) {
  for (const Json& entry : entries) {
    if (std::ranges::contains(entry.at(2), Json("write"))) names.push_back(lower(entry.at(0).get<std::string>()));
    if (entry.size() > 9) add_write_commands(entry[9], names);
  }
}

bool has_database(ServerConnection& server, unsigned database) try {
  server.call({"SELECT", std::to_string(database)});
  return true;
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kInvalid)) throw;
  return false;
}

}  // namespace

// Managed services often lack CONFIG.
TargetFeatures TargetFeatures::probe(ServerConnection& server) {
  std::map<std::string, std::string> info = server.info("default");
  if (std::atoi(info["redis_version"].c_str()) < 7)
    throw std::runtime_error("the target must be Redis 7.0 or later, or Valkey");
  if (info["cluster_enabled"] == "1") throw std::runtime_error("the target must not run in cluster mode");
  if (const std::string problem = command_problem(server, kRequiredCommands); !problem.empty())
    throw std::runtime_error(problem);
  const std::string function_commands = "FUNCTION LOAD s, FUNCTION DELETE f, FUNCTION FLUSH, FUNCTION LIST";
  const auto has = [&](const std::string& examples) { return command_problem(server, examples).empty(); };
  TargetFeatures features{.flushes = has("FLUSHDB"),
                          .flushes_all = has("FLUSHALL"),
                          .swaps = has("SWAPDB 0 1"),
                          .functions = has(function_commands),
                          .json = has("JSON.SET k $ 1, JSON.DEL k, JSON.TYPE k, JSON.ARRPOP k, JSON.ARRINSERT k $ 0 1,"
                                      "ZSCORE k v, ZLEXCOUNT k - +, ZREMRANGEBYLEX k - +"),
                          .field_ttls = has("HPEXPIREAT k 1 FIELDS 1 f, HPEXPIRETIME k FIELDS 1 f"),
                          .released_entries = has("XNACK k g FAIL IDS 1 1"),
                          .idempotency = has("XIDMPRECORD k p m 1, XCFGSET k IDMP-MAXSIZE 1"),
                          .packs_sets = !info["redis_version"].starts_with("7.0."),
                          .has_libraries = std::atoi(info["number_of_libraries"].c_str()) > 0,
                          .is_capstan = info.contains("capstan_version")};
  features.replace_problem =
      command_problem(server, features.has_libraries ? "FLUSHALL," + function_commands : "FLUSHALL");
  if (!features.is_capstan) add_write_commands(server.call({"COMMAND"}), features.write_commands);
  std::ranges::sort(features.write_commands);  // so that every run loads the same script
  while (features.databases < kUserDatabases && has_database(server, features.databases)) ++features.databases;
  server.call({"SELECT", "0"});
  if (const auto limit = server.try_call({"CONFIG", "GET", "proto-max-bulk-len"}); limit && limit->size() == 2)
    features.string_bytes = std::stoull(limit->at(1).get<std::string>());
  return features;
}

void UnsupportedContent::add(std::string_view kind, std::string_view key) {
  constexpr size_t kMostRemembered = 100'000;
  if (seen_.size() == kMostRemembered) seen_.clear();
  if (seen_.insert(hash64(kind) ^ hash64(key)).second) findings_.add(kind, key);
}

}  // namespace capstan::tools
