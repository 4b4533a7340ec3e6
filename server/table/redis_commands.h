// The commands of Redis 8.8 and Valkey 9.1, by group. They include all of Redis 7.0's.
#pragma once

#include <string_view>

namespace capstan {

// Each list is separated by spaces and sorted; subcommands follow their command.
struct RedisGroup {
  std::string_view name;
  std::string_view of_both;
  std::string_view only_redis = "";
  std::string_view only_valkey = "";
};

inline constexpr RedisGroup kRedisGroups[] = {
    {"string",
     "append decr decrby get getdel getex getrange getset incr incrby incrbyfloat lcs mget mset msetex msetnx psetex "
     "set setex setnx setrange strlen substr",
     "delex digest increx", "delifeq"},
    {"bitmap", "bitcount bitfield bitfield_ro bitop bitpos getbit setbit"},
    {"generic",
     "copy del dump exists expire expireat expiretime keys migrate move object object|encoding object|freq "
     "object|help object|idletime object|refcount persist pexpire pexpireat pexpiretime pttl randomkey rename "
     "renamenx restore scan sort sort_ro touch ttl type unlink wait waitaof"},
    {"transactions", "discard exec multi unwatch watch"},
    {"connection",
     "auth client client|caching client|getname client|getredir client|help client|id client|info client|kill "
     "client|list client|no-evict client|no-touch client|pause client|reply client|setinfo client|setname "
     "client|tracking client|trackinginfo client|unblock client|unpause echo hello ping quit reset select",
     "", "client|capa client|import-source"},
    {"server",
     "acl acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|help acl|list acl|load acl|log acl|save "
     "acl|setuser acl|users acl|whoami bgrewriteaof bgsave command command|count command|docs command|getkeys "
     "command|getkeysandflags command|help command|info command|list config config|get config|help config|resetstat "
     "config|rewrite config|set dbsize debug failover flushall flushdb info lastsave latency latency|doctor "
     "latency|graph latency|help latency|histogram latency|history latency|latest latency|reset lolwut memory "
     "memory|doctor memory|help memory|malloc-stats memory|purge memory|stats memory|usage module module|help "
     "module|list module|load module|loadex module|unload monitor psync replconf replicaof restore-asking role save "
     "shutdown slaveof slowlog slowlog|get slowlog|help slowlog|len slowlog|reset swapdb sync time",
     "hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop trimslots",
     "commandlog commandlog|get commandlog|help commandlog|len commandlog|reset"},
    {"cluster",
     "asking cluster cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports "
     "cluster|countkeysinslot cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots "
     "cluster|forget cluster|getkeysinslot cluster|help cluster|info cluster|keyslot cluster|links cluster|meet "
     "cluster|myid cluster|myshardid cluster|nodes cluster|replicas cluster|replicate cluster|reset "
     "cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|shards cluster|slaves cluster|slot-stats "
     "cluster|slots cluster|syncslots readonly readwrite",
     "cluster|migration",
     "cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots clusterscan"},
    {"hash",
     "hdel hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby hincrbyfloat hkeys hlen hmget "
     "hmset hpersist hpexpire hpexpireat hpexpiretime hpttl hrandfield hscan hset hsetex hsetnx hstrlen httl hvals"},
    {"list",
     "blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset "
     "ltrim rpop rpoplpush rpush rpushx"},
    {"set",
     "sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember smove spop srandmember "
     "srem sscan sunion sunionstore"},
    {"sorted-set",
     "bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount "
     "zmpop zmscore zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zrem "
     "zremrangebylex zremrangebyrank zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan "
     "zscore zunion zunionstore"},
    {"stream",
     "xack xadd xautoclaim xclaim xdel xgroup xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy "
     "xgroup|help xgroup|setid xinfo xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xpending xrange xread "
     "xreadgroup xrevrange xsetid xtrim",
     "xackdel xcfgset xdelex xidmprecord xnack"},
    {"hyperloglog", "pfadd pfcount pfdebug pfmerge pfselftest"},
    {"geo",
     "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch "
     "geosearchstore"},
    {"pubsub",
     "psubscribe publish pubsub pubsub|channels pubsub|help pubsub|numpat pubsub|numsub pubsub|shardchannels "
     "pubsub|shardnumsub punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe"},
    {"scripting",
     "eval eval_ro evalsha evalsha_ro fcall fcall_ro function function|delete function|dump function|flush "
     "function|help function|kill function|list function|load function|restore function|stats script script|debug "
     "script|exists script|flush script|help script|kill script|load",
     "", "script|show"},
    {"array", "",
     "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop "
     "arring arscan arseek arset"},
    {"vector set", "", "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim"},
};

}  // namespace capstan
