#include "server/acl/older_nodes.h"

#include <algorithm>

#include "base/text.h"
#include "server/table/command_info.h"

namespace capstan::acl {
namespace {

// The names that release 35fb935 accepts, sorted. This list never changes.
constexpr std::string_view kNamesOfProtocol2 =
    "@admin @all @bitmap @blocking @connection @dangerous @fast @geo @hash @hyperloglog @keyspace @list @pubsub "
    "@read @scripting @set @slow @sortedset @stream @string @transaction @write acl acl|cat acl|deluser acl|dryrun "
    "acl|genpass acl|getuser acl|help acl|list acl|load acl|log acl|save acl|setuser acl|users acl|whoami append "
    "asking auth bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop bitpos blmove blmpop blpop brpop "
    "brpoplpush bzmpop bzpopmax bzpopmin capstan capstan|compact capstan|config capstan|help capstan|hints "
    "capstan|key capstan|leave capstan|map capstan|metrics capstan|move capstan|moves capstan|nodes capstan|promote "
    "capstan|rebalance capstan|repair capstan|scrub capstan|shard capstan|shards capstan|transfer changefeed "
    "changefeed|apply changefeed|attach changefeed|erase changefeed|help changefeed|read changefeed|status "
    "changefeed|subscribe client client|caching client|getname client|getredir client|help client|id client|info "
    "client|kill client|list client|no-evict client|pause client|reply client|setinfo client|setname "
    "client|tracking client|trackinginfo client|unblock client|unpause cluster cluster|addslots "
    "cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports cluster|countkeysinslot cluster|delslots "
    "cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget cluster|getkeysinslot cluster|help "
    "cluster|info cluster|keyslot cluster|links cluster|meet cluster|myid cluster|nodes cluster|replicas "
    "cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|shards "
    "cluster|slaves cluster|slots command command|count command|docs command|getkeys command|getkeysandflags "
    "command|help command|info command|list config config|get config|help config|resetstat config|rewrite "
    "config|set consistency copy dbsize debug decr decrby del discard dump echo eval eval_ro evalsha evalsha_ro "
    "exec exists expire expireat expiretime failover fcall fcall_ro flushall flushdb function function|delete "
    "function|dump function|flush function|help function|kill function|list function|load function|restore "
    "function|stats geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro "
    "geosearch geosearchstore get getbit getdel getex getrange getset hdel hello hexists hget hgetall hincrby "
    "hincrbyfloat hkeys hlen hmget hmset hrandfield hscan hset hsetnx hstrlen hvals incr incrby incrbyfloat info "
    "keys kv.delete kv.get kv.put lastsave latency latency|doctor latency|graph latency|help latency|histogram "
    "latency|history latency|latest latency|reset lcs lindex linsert llen lmove lmpop lolwut lpop lpos lpush lpushx "
    "lrange lrem lset ltrim memory memory|doctor memory|help memory|malloc-stats memory|purge memory|stats "
    "memory|usage mget migrate module module|help module|list module|load module|loadex module|unload monitor move "
    "mset msetnx multi object object|encoding object|freq object|help object|idletime object|refcount persist "
    "pexpire pexpireat pexpiretime pfadd pfcount pfdebug pfmerge pfselftest ping psetex psubscribe psync pttl "
    "publish pubsub pubsub|channels pubsub|help pubsub|numpat pubsub|numsub pubsub|shardchannels pubsub|shardnumsub "
    "punsubscribe quit randomkey rdb.consumer rdb.read rdb.scan readonly readwrite rename renamenx replconf "
    "replicaof reset resolve restore restore-asking role rpop rpoplpush rpush rpushx sadd save scan scard script "
    "script|debug script|exists script|flush script|help script|kill script|load sdiff sdiffstore select sentinel "
    "sentinel|ckquorum sentinel|failover sentinel|get-master-addr-by-name sentinel|help sentinel|master "
    "sentinel|masters sentinel|myid sentinel|replicas sentinel|sentinels sentinel|slaves set setbit setex setnx "
    "setrange shutdown siblings sinter sintercard sinterstore sismember slaveof slowlog slowlog|get slowlog|help "
    "slowlog|len slowlog|reset smembers smismember smove sort sort_ro spop spublish srandmember srem sscan "
    "ssubscribe strlen subscribe substr sunion sunionstore sunsubscribe swapdb sync time touch ttl type unlink "
    "unsubscribe unwatch version wait waitaof waitsettled watch xack xadd xautoclaim xclaim xdel xgroup "
    "xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid xinfo "
    "xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xpending xrange xread xreadgroup xrevrange xsetid "
    "xtrim zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount zmpop zmscore zpopmax "
    "zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank "
    "zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore";

bool is_known_to_older_nodes(std::string_view target) {
  static const std::vector<std::string_view> kNames = split_at(kNamesOfProtocol2, " ");
  // In "select|0", the second part is an argument and not a subcommand.
  const std::string_view command = target.substr(0, target.find('|'));
  const CommandSpec* const spec = find_by_full_name(command);
  return std::ranges::binary_search(kNames, spec != nullptr && spec->subcommands.empty() ? command : target);
}

// The names that came after protocol version 3.
constexpr std::pair<std::string_view, Capability> kLaterNames[] = {
    {"json.numpowby", Capability::kJsonEdits},        {"capstan|forgetids", Capability::kTokens},
    {"sentinel|config", Capability::kLoginLevels},    {"sentinel|get-primary-addr-by-name", Capability::kLoginLevels},
    {"sentinel|primaries", Capability::kLoginLevels}, {"sentinel|primary", Capability::kLoginLevels},
};

ProtocolVersion first_version_with_rule(std::string_view rule) {
  if (rule.starts_with("consistency=")) return first_version(Capability::kLoginLevels);
  if (!rule.starts_with('+') && !rule.starts_with('-')) return kOldestProtocol;
  for (const auto& [name, capability] : kLaterNames) {
    if (rule.substr(1).starts_with(name)) return first_version(capability);
  }
  return is_known_to_older_nodes(rule.substr(1)) ? kOldestProtocol : first_version(Capability::kNewCommands);
}

}  // namespace

Result<> check_for_older_nodes(std::string_view users, ProtocolVersion version) {
  for (const std::string_view line : split_at(users, "\n")) {
    const std::vector<std::string_view> words = split_at(line, " ");
    for (size_t i = 2; i < words.size(); ++i) {
      const std::string_view rule = words[i].substr(0, words[i].find(')'));  // it may end a selector
      const ProtocolVersion needed = first_version_with_rule(rule);
      if (version >= needed) continue;
      return Error{ErrorCode::kInvalid, "the rule '" + std::string(rule) + "' of user '" + std::string(words[1]) +
                                            "' is not available until all nodes are upgraded to protocol version " +
                                            std::to_string(needed)};
    }
  }
  return {};
}

}  // namespace capstan::acl
