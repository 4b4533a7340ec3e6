// A row of the command table, and the look-ups in that table. One file for each family of commands has their functions
// and their rows. Everything else that depends on commands reads the table: COMMAND, the checks of arity and keys,
// routing, levels, ACL categories and docs/reference/commands.md. call.h has the argument of a command's function.
//
// Where a command's keys are, its row says in one of these ways, or several, and key_positions.h finds them:
//   .keys = {1, -1, 1}                       first, last, step: DEL key…; {1, -2, 1}: BLPOP key… timeout
//   .keys = {.numkeys = 1}                   LMPOP numkeys key…; {1, 1, 1, 2}: ZUNIONSTORE destination numkeys key…
//   .key_options = kOptions                  GEORADIUS key … [STORE destination]: see KeyOption
//   .keys = {.streams = 1}                   XREAD … STREAMS key… id…
// The last three need the flag kMovableKeys.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "quorum/model/element_kind.h"

namespace capstan {

struct Call;

// Where a command runs.
enum class Scope : uint8_t {
  kConnection,  // on the connection's worker; needs no shard
  kShard,       // on the worker of its keys' shard; keys in several shards need a transaction
  kSplit,       // like kShard, but keys may lie in several shards: the router splits it and joins the replies
  kEveryShard,  // on every shard (DBSIZE, FLUSHALL, SCAN, …): the router asks all and joins the replies
};

// How the router joins the replies of a command that ran on several shards (scopes kSplit and kEveryShard).
enum class Join : uint8_t {
  kNone,
  kSum,     // integers: their sum
  kOk,      // +OK from all
  kArray,   // kSplit: one element per key; put back into the keys' order
  kConcat,  // kEveryShard: arrays, one behind the other
  kPick,    // kEveryShard: one of the replies that are not null, weighted by the shards' key counts (RANDOMKEY)
  kCursor,  // kEveryShard: the first argument is a cursor; runs on one shard after the other (SCAN)
  // kEveryShard, for what all shards store alike:
  kFirstShard,  // the first shard's reply
  kAnd,         // arrays of 0 and 1: 1 where all have 1
  kAnySuccess,  // a reply that is no error, if there is one
};

// Redis' command flags (COMMAND INFO), plus ours at the end.
enum CommandFlag : uint32_t {
  kWrite = 1u << 0,
  kReadonly = 1u << 1,
  kDenyOom = 1u << 2,
  kAdmin = 1u << 3,
  kPubsub = 1u << 4,
  kNoscript = 1u << 5,
  kBlocking = 1u << 6,
  kLoading = 1u << 7,
  kStale = 1u << 8,
  kSkipMonitor = 1u << 9,
  kSkipSlowlog = 1u << 10,
  kAsking = 1u << 11,
  kFast = 1u << 12,
  kNoAuth = 1u << 13,
  kMayReplicate = 1u << 14,  // no write, but CLIENT PAUSE WRITE holds it back; Redis does not show this one
  kNoMulti = 1u << 15,
  kMovableKeys = 1u << 16,
  kAllowBusy = 1u << 17,
  kNoMandatoryKeys = 1u << 18,
  kNoAsyncLoading = 1u << 19,
  // Redis allows it at maxmemory, but it can fill a disk: with TTLs, pending entries or split pages. COMMAND hides it.
  kMayGrow = 1u << 20,
  // Runs under the ScriptEngine, and may use any key of its shard. With kMayReplicate, COMMAND does not show kWrite.
  kScripting = 1u << 23,
  // Speaks of what the connection's earlier commands did: runs when they have all been answered.
  kAfterOthers = 1u << 24,
  // Passwords are among its arguments: all of them are, or those that monitor.h tells by what stands before them.
  kAllSecret = 1u << 27,
  kSomeSecret = 1u << 28,
  // Never waits in MULTI's queue (EXEC, DISCARD, WATCH, MULTI, QUIT, RESET).
  kNotQueued = 1u << 25,
  // Takes trailing `CONSISTENCY …` words, which Redis would refuse. Every command of fixed arity gets it.
  kTrailingLevel = 1u << 26,
  // A subscriber may send it in RESP2 as well, where a message and a reply look the same.
  kWhileSubscribed = 1u << 29,
  // Commands behind it do not wait for its reply if that comes later.
  kLetsOthersPass = 1u << 30,
  // Gets Call::feed, and may change the keys of a standby.
  kChangeFeed = 1u << 31,
};

// Properties by which the server treats a command specially. COMMAND does not show them. Code outside a command's own
// file tests these, and never the command's name.
enum CommandTrait : uint64_t {
  // --- on a shard
  // It has its intended effect without the stored value, so a node without a replica may take it. See is_conditional.
  kBlindWrite = 1ul << 0,
  // It only adds data, like many blind writes, but needs a replica. See is_conditional.
  kOnlyAdds = 1ul << 22,
  // It needs only the existence and type of keys, and so does not wait while a bulk write is applied.
  kIgnoresElements = 1ul << 1,
  // It is about the keys of all shards. The redirect port limits it to the shards that the node leads.
  kSpansKeyspace = 1ul << 2,
  kResolvesSiblings = 1ul << 3,  // its arguments name a clock that the replica must have applied
  kRunsDuringImport = 1ul << 4,  // although the shard's data is incomplete
  kChangesImportMarks = 1ul << 5,
  kUsesOnlyTtl = 1ul << 34,
  // It may remove its one key or elements of it, and is no pop or move. See expired_removal.h.
  kRemovesData = 1ul << 35,
  kUsesOtherDatabase = 1ul << 40,  // its arguments may name a database besides the connection's
  kSpansDatabases = 1ul << 6,      // with kSpansKeyspace: of all databases
  kSwapsDatabases = 1ul << 7,      // it runs only as a transaction with locks, so at STRONG, even on one shard

  // --- with keys in several shards. By default a command runs at its destination, on copies of the other keys.
  kMovesKey = 1ul << 8,          // from the first key to the second
  kKeepsDestination = 1ul << 9,  // with kMovesKey: it replies 0 if the second key exists
  kCopiesKey = 1ul << 10,        // from the first key to the second, with the options DB and REPLACE
  kMovesElement = 1ul << 11,     // it moves an element at an end of a list, or the member in the last argument
  kPopsFirstKey = 1ul << 12,     // it uses only the first of its keys that exists
  kSetsPairs = 1ul << 13,        // of keys and values: all, or none if a condition fails for any key
  kReadsPatterns = 1ul << 14,    // its options BY and GET name keys by a pattern
  kInvokesScript = 1ul << 15,    // it may call any command
  kNamesScript = 1ul << 16,      // with kInvokesScript: by its SHA-1
  kNamesFunction = 1ul << 17,    // with kInvokesScript
  kShowsVersion = 1ul << 18,     // in its reply. A transaction with locks knows a new version only at its commit.

  // --- transactions
  kBeginsTransaction = 1ul << 19,
  kRunsTransaction = 1ul << 20,  // it counts as all the queued commands together
  kWatchesKeys = 1ul << 21,

  // --- on a connection
  kLevelPrefix = 1ul << 23,  // another command may follow its arguments
  kSelectsDatabase = 1ul << 24,
  kSubscribes = 1ul << 25,
  kUnsubscribes = 1ul << 26,
  kTakesPatterns = 1ul << 27,       // of channels
  kNamesLibrary = 1ul << 28,        // its arguments identify the client library, even if the command is refused
  kChoosesCaching = 1ul << 29,      // for the next command of a tracking client
  kKeepsCachingChoice = 1ul << 30,  // for the command after it; subcommands inherit this
  kOnSentinelPort = 1ul << 31,      // that port may have no password, so it must not touch data or other clients
  kServerState = 1ul << 32,  // it waits for the connection's earlier commands; the table sets it for group "server"
};

// Positions of keys as Redis' COMMAND reports them: first, last (negative: from the end), step; first 0: no keys there.
struct KeyPositions {
  int first = 0;
  int last = 0;
  int step = 0;
  int numkeys = 0;  // the argument that says how many keys follow it, `step` apart if `first` is 0; 0: there is none
  int streams = 0;  // the first argument that may be the word STREAMS; 0: the command has no such word
  int listed = 0;   // the first argument that may be MIGRATE's word KEYS; 0: the command has no such word

  bool operator==(const KeyPositions&) const = default;
};

// An option behind the arguments that a command always has. What follows its word is a key, or as many arguments that
// are none: those that could be taken for an option with a key must be told (SORT k BY store). Of a repeated option the
// last one counts.
struct KeyOption {
  std::string_view word;
  size_t other_arguments = 0;  // 0: a key follows
};

// Whether a command reaches the values of keys that it does not name. A user then needs that access to all keys.
enum class AllKeys : uint8_t { kNo, kReads, kWrites };

// How a command's function has ended. Only kDone comes with a reply. Shards and tasks have a TaskOutcome.
enum class Outcome : uint8_t {
  kDone,
  kFetch,  // no effect: rows are missing (RowReader::missing); run it again when they are in memory
  kAgain,  // more work follows in the next loop iteration, from Call::state
  kWait,   // no effect: a key is locked
  kBlock,  // run it again when one of its keys gets elements; Call::state is an Awaited
  kSpan,   // no effect: the script has to run as a transaction with locks
  kLater,  // only on a connection: a LaterReply will answer
};

// CommandSpec::key_use of shard channels: COMMAND reports their positions, but they are no keys.
inline constexpr std::string_view kNotKey = "not_key";

using CommandFunction = Outcome (*)(Call&);
// args[0] is the command's name, and the arity fits.
using ArgumentTest = bool (*)(std::span<const std::string_view> args);
// Returns the Unix time in ms that the arguments set as a TTL; INT64_MAX if they set none.
using ExpiryArgument = int64_t (*)(std::span<const std::string_view> args, int64_t now_ms);

struct CommandSpec {
  std::string_view name;  // lower case; of a subcommand only its own word
  int arity = 0;          // as Redis: negative means "at least"; counts the name (and for subcommands both words)
  uint32_t flags = 0;
  uint64_t traits = 0;
  KeyPositions keys;
  Scope scope = Scope::kConnection;
  CommandFunction run = nullptr;  // nullptr for a container of subcommands
  // Redis' ACL categories besides those that follow from the flags, space separated: "string", "keyspace dangerous".
  std::string_view categories;
  // How the keys are used, as COMMAND INFO's key specifications say it: "RO ACCESS", "OW UPDATE", "RW ACCESS UPDATE", …
  // Several specifications, separated by "; ", name one key each from keys.first on, and the last one all the rest;
  // those of `keys` come first, then that of keys.numkeys, then one for each of key_options that has a key. "? RO
  // ACCESS" is of keys whose places cannot be told (SORT's patterns).
  std::string_view key_use;
  std::string_view group;       // string, generic, transactions, connection, server, …
  std::string_view since;       // Redis or Valkey version that brought it, or "capstan"
  std::string_view complexity;  // "O(1)"
  std::string_view summary;     // our own words, one line
  // Arguments in a small grammar, read by COMMAND DOCS: words are tokens, <name:type> arguments, [ ] optional,
  // ( ) groups, | alternatives, … repetition of what stands before it (syntax.h).
  // E.g. "<key:key> <value:string> [NX|XX] [GET] [EX <seconds:integer>|KEEPTTL]".
  std::string_view syntax;
  std::span<const CommandSpec> subcommands = {};
  Join join = Join::kNone;
  // Redis' command tips, space separated: "nondeterministic_output request_policy:all_shards".
  std::string_view tips = {};
  std::span<const KeyOption> key_options = {};
  AllKeys all_keys = AllKeys::kNo;
  // The kind of collection that the command is about; kString: none in particular.
  ElementKind elements = ElementKind::kString;
  // With kBlindWrite or kOnlyAdds: whether these arguments make the command depend on the stored value after all.
  ArgumentTest is_conditional = nullptr;
  // With VARIABLE_FLAGS in key_use: returns the key's use for these arguments.
  std::string_view (*exact_key_use)(std::span<const std::string_view> args) = nullptr;
  // Only of a write that changes nothing but TTLs.
  ExpiryArgument new_expiry = nullptr;

  // --- set by the table
  // The index into tables of counters and permissions, below command_count(). An internal command, such as a step of a
  // transaction, is not in the table and has no number.
  std::optional<uint16_t> number = {};
  // The command of which this is a subcommand.
  const CommandSpec* container = nullptr;

  // Whether the command has any of these traits.
  constexpr bool is(uint64_t any_of) const { return (traits & any_of) != 0; }
};

// Values for the fields that a family's rows leave out, also those of subcommands. A command with subcommands takes
// only the group. HELP takes no keys, scope or elements.
struct CommandDefaults {
  KeyPositions keys;
  Scope scope = Scope::kConnection;
  std::string_view categories;
  std::string_view group;
  std::string_view complexity;
  ElementKind elements = ElementKind::kString;
};

// The commands of one source file. command_families.h lists all families.
struct CommandFamily {
  std::span<const CommandSpec> commands;
  CommandDefaults defaults;
};

inline bool is_blind_write(const CommandSpec& spec, std::span<const std::string_view> args) {
  return spec.is(kBlindWrite) && (spec.is_conditional == nullptr || !spec.is_conditional(args));
}

// Whether a write removes or tests stored data, so that a stale replica could drop it. This holds for every write that
// is not known to be an assignment, an addition or an increment.
inline bool needs_current_data(const CommandSpec& spec, std::span<const std::string_view> args) {
  return (spec.flags & kWrite) != 0 &&
         (!spec.is(kBlindWrite | kOnlyAdds) || (spec.is_conditional != nullptr && spec.is_conditional(args)));
}

inline bool is_publication(const CommandSpec& spec) {
  return (spec.flags & (kPubsub | kMayReplicate)) == (kPubsub | kMayReplicate);
}

// The whole table, sorted by name; built once from the families. It holds copies of their rows: what it returns, and
// the subcommands in it, are one object per command for the life of the process.
std::span<const CommandSpec* const> all_commands();
// With subcommands.
size_t command_count();
const CommandSpec& command_by_number(size_t number);
// As Redis names it in INFO and errors: "get", "client|list".
std::string command_full_name(const CommandSpec& spec);
// By that name, whether or not clients can still call it so (rename_command). Precondition: there is one.
const CommandSpec& command_by_full_name(std::string_view name);
// nullptr: there is none.
const CommandSpec* find_by_full_name(std::string_view name);
// By name in any case; nullptr if unknown.
const CommandSpec* find_command(std::string_view name);
// rename-command: from now on the command has this name instead, or none if it is empty. Before the server runs.
// CAPSTAN CONFIG and CAPSTAN SLOWLOG follow CONFIG and SLOWLOG. False: there is no such command, or the name is taken.
bool rename_command(std::string_view name, std::string_view new_name);
const CommandSpec* find_subcommand(const CommandSpec& container, std::string_view name);

// ERR wrong number of arguments for '<full name>' command
std::string wrong_arity(const CommandSpec& spec);
}  // namespace capstan
