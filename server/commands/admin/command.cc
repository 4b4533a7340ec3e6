// COMMAND and its subcommands: the command table, told to clients.
#include <cstdlib>
#include <initializer_list>
#include <utility>

#include "base/text.h"
#include "resp/glob.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/command_docs.h"
#include "server/commands/data/common/help.h"
#include "server/table/arity.h"
#include "server/table/command_info.h"
#include "server/table/level.h"
#include "server/table/modules.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kLoading | kStale;

// A map of a type and of what that type needs.
void write_search(resp::Writer& writer, std::string_view name, std::string_view type,
                  std::initializer_list<std::pair<std::string_view, int>> numbers, std::string_view keyword = {}) {
  writer.bulk(name);
  writer.map(2);
  write_entry(writer, "type", type);
  writer.bulk("spec");
  writer.map(numbers.size() + size_t{!keyword.empty()});
  if (!keyword.empty()) write_entry(writer, "keyword", keyword);
  for (const auto& [field, number] : numbers) {
    writer.bulk(field);
    writer.integer(number);
  }
}

void write_key_specification(resp::Writer& writer, const KeySpecification& specification) {
  using Search = KeySpecification::Search;
  writer.map(3);
  writer.bulk("flags");
  writer.set(specification.use.size());
  for (const std::string& word : specification.use) writer.simple(word);
  if (specification.search == Search::kUnknown) {
    write_search(writer, "begin_search", "unknown", {});
    return write_search(writer, "find_keys", "unknown", {});
  }
  if (specification.search == Search::kOption) {
    write_search(writer, "begin_search", "keyword", {{"startfrom", specification.first}}, specification.option);
  } else {
    write_search(writer, "begin_search", "index", {{"index", specification.first}});
  }
  if (specification.search == Search::kCounted) {
    return write_search(writer, "find_keys", "keynum",
                        {{"keynumidx", 0}, {"firstkey", 1}, {"keystep", specification.step}});
  }
  write_search(writer, "find_keys", "range",
               {{"lastkey", specification.last}, {"keystep", specification.step}, {"limit", specification.limit}});
}

void write_command(resp::Writer& writer, const CommandSpec& spec) {
  writer.array(10);
  writer.bulk(command_full_name(spec));
  writer.integer(spec.arity);
  const std::vector<std::string_view> flags = flag_names(spec);
  writer.set(flags.size());
  for (const std::string_view flag : flags) writer.simple(flag);
  writer.integer(spec.keys.first);
  writer.integer(spec.keys.last);
  writer.integer(spec.keys.first == 0 ? 0 : spec.keys.step);
  const std::vector<std::string_view> categories = acl_categories(spec);
  writer.set(categories.size());
  for (const std::string_view category : categories) writer.simple("@" + std::string(category));
  const std::vector<std::string_view> tips = split_at(spec.tips, " ");
  writer.set(tips.size());
  for (const std::string_view tip : tips) writer.bulk(tip);
  const std::vector<KeySpecification> specifications = key_specifications(spec);
  writer.set(specifications.size());
  for (const KeySpecification& specification : specifications) write_key_specification(writer, specification);
  if (spec.subcommands.empty()) return writer.set(0);
  writer.array(spec.subcommands.size());
  for (const CommandSpec& subcommand : spec.subcommands) write_command(writer, subcommand);
}

Outcome all(Call& call) {
  call.reply().array(all_commands().size());
  for (const CommandSpec* const spec : all_commands()) write_command(call.reply(), *spec);
  return Outcome::kDone;
}

Outcome describe_commands(Call& call) {
  if (call.args.size() == 2) return all(call);
  call.reply().array(call.args.size() - 2);
  for (const std::string_view name : call.args.subspan(2)) {
    const CommandSpec* const spec = find_full_name(name);
    if (spec == nullptr) {
      call.reply().null();
    } else {
      write_command(call.reply(), *spec);
    }
  }
  return Outcome::kDone;
}

Outcome command_count_subcommand(Call& call) {
  call.reply().integer(static_cast<int64_t>(all_commands().size()));
  return Outcome::kDone;
}

// ---- LIST

bool is_listed(const CommandSpec& spec, std::string_view filter, std::string_view value) {
  if (filter.empty()) return true;
  if (same_word(filter, "aclcat")) return has_category(spec, value);
  if (same_word(filter, "pattern")) {
    return resp::glob_match(value, command_full_name(spec), resp::LetterCase::kIgnored);
  }
  return std::ranges::any_of(kBuiltInModules,
                             [&](const auto& each) { return each.name == value && each.group == spec.group; });
}

Outcome command_list(Call& call) {
  std::string_view filter;
  std::string_view value;
  if (call.args.size() == 5 && same_word(call.args[2], "filterby")) {
    filter = call.args[3];
    value = call.args[4];
    const bool known = same_word(filter, "module") || same_word(filter, "aclcat") || same_word(filter, "pattern");
    if (!known) return reply_syntax_error(call);
  } else if (call.args.size() != 2) {
    return reply_syntax_error(call);
  }
  const size_t position = call.reply().position();
  size_t listed = 0;
  const auto write_if_listed = [&](const CommandSpec& spec) {
    if (!is_listed(spec, filter, value)) return;
    call.reply().bulk(command_full_name(spec));
    ++listed;
  };
  for (const CommandSpec* const spec : all_commands()) {
    write_if_listed(*spec);
    for (const CommandSpec& subcommand : spec->subcommands) write_if_listed(subcommand);
  }
  call.reply().array_at(position, listed);
  return Outcome::kDone;
}

// ---- GETKEYS

// The command without CONSISTENCY before or behind it.
std::span<const std::string_view> without_level(std::span<const std::string_view> words) {
  if (words.size() >= 3 && same_word(words[0], "consistency")) {
    const Result<ParsedConsistency> parsed = parse_consistency(words.subspan(1));
    if (parsed && 1 + parsed.value().used < words.size()) words = words.subspan(1 + parsed.value().used);
  }
  const CommandSpec* const spec = find_command_line(words);
  if (spec == nullptr || (spec->flags & kTrailingLevel) == 0) return words;
  const auto from = static_cast<size_t>(std::abs(spec->arity));
  return words.first(find_trailing_consistency(words, from).value_or(words.size()));
}

// nullptr: the error is replied.
const CommandSpec* command_with_keys(Call& call, std::span<const std::string_view> words) {
  const CommandSpec* const spec = find_command_line(words);
  std::string_view error;
  if (spec == nullptr) {
    error = "ERR Invalid command specified";
  } else if (!has_keys(*spec)) {
    error = "ERR The command has no key arguments";
  } else if (!arity_fits(*spec, words.size())) {
    error = "ERR Invalid number of arguments specified for command";
  }
  if (error.empty()) return spec;
  reply_error(call, error);
  return nullptr;
}

// Empty: the reply is written.
std::vector<UsedKey> keys_of_line(Call& call) {
  const std::span<const std::string_view> words = without_level(call.args.subspan(2));
  const CommandSpec* const spec = command_with_keys(call, words);
  if (spec == nullptr) return {};
  std::vector<UsedKey> keys = used_keys(*spec, words);
  if (keys.empty() && (spec->flags & kNoMandatoryKeys) != 0) {
    call.reply().array(0);
  } else if (keys.empty()) {
    reply_error(call, "ERR Invalid arguments specified for command");
  }
  return keys;
}

Outcome getkeys(Call& call) {
  const std::vector<UsedKey> keys = keys_of_line(call);
  if (keys.empty()) return Outcome::kDone;
  call.reply().array(keys.size());
  for (const UsedKey& key : keys) call.reply().bulk(key.name);
  return Outcome::kDone;
}

Outcome getkeysandflags(Call& call) {
  const std::vector<UsedKey> keys = keys_of_line(call);
  if (keys.empty()) return Outcome::kDone;
  call.reply().array(keys.size());
  for (const UsedKey& key : keys) {
    call.reply().array(2);
    call.reply().bulk(key.name);
    call.reply().set(key.use.size());
    for (const std::string& word : key.use) call.reply().simple(word);
  }
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(call, "COMMAND",
                    {
                        "(no subcommand)",
                        "    What the server knows of every command.",
                        "COUNT",
                        "    How many commands there are.",
                        "DOCS [<command-name> ...]",
                        "    What commands do, and their arguments; of all, or of these.",
                        "GETKEYS <full-command>",
                        "    The keys in a command line.",
                        "GETKEYSANDFLAGS <full-command>",
                        "    The keys in a command line, and what becomes of each.",
                        "INFO [<command-name> ...]",
                        "    What the server knows of commands; of all, or of these.",
                        "LIST [FILTERBY MODULE <name>|ACLCAT <category>|PATTERN <pattern>]",
                        "    The names of commands.",
                    });
}

constexpr CommandDefaults kDefaults = {.categories = "connection", .group = "server"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "count",
     .arity = 2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = command_count_subcommand,
     .since = "2.8.13",
     .complexity = "O(1)",
     .summary = "Replies how many commands there are"},
    {.name = "docs",
     .arity = -2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = command_docs,
     .since = "7.0.0",
     .complexity = "O(N) for N commands",
     .summary = "Says what commands do, and their arguments",
     .syntax = "[<command-name:string> …]",
     .tips = "nondeterministic_output_order"},
    {.name = "getkeys",
     .arity = -4,
     .flags = kFlags | kSomeSecret,
     .traits = kOnSentinelPort,
     .run = getkeys,
     .since = "2.8.13",
     .complexity = "O(N) for N arguments",
     .summary = "Replies the keys in a command line",
     .syntax = "<command:string> <arg:string> …"},
    {.name = "getkeysandflags",
     .arity = -4,
     .flags = kFlags | kSomeSecret,
     .traits = kOnSentinelPort,
     .run = getkeysandflags,
     .since = "7.0.0",
     .complexity = "O(N) for N arguments",
     .summary = "Replies the keys in a command line, and what becomes of each",
     .syntax = "<command:string> <arg:string> …"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .traits = kOnSentinelPort,
     .run = help,
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "info",
     .arity = -2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = describe_commands,
     .since = "2.8.13",
     .complexity = "O(N) for N commands",
     .summary = "Replies what the server knows of commands",
     .syntax = "[<command-name:string> …]",
     .tips = "nondeterministic_output_order"},
    {.name = "list",
     .arity = -2,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = command_list,
     .since = "7.0.0",
     .complexity = "O(N) for N commands",
     .summary = "Replies the names of commands",
     .syntax = "[FILTERBY (MODULE <module-name:string>|ACLCAT <category:string>|PATTERN <pattern:pattern>)]",
     .tips = "nondeterministic_output_order"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "command",
     .arity = -1,
     .flags = kFlags,
     .traits = kOnSentinelPort,
     .run = all,
     .categories = "connection",
     .since = "2.8.13",
     .complexity = "O(N) for N commands",
     .summary = "Replies what the server knows of every command",
     .subcommands = kSubcommands,
     .tips = "nondeterministic_output_order"},
};

}  // namespace

CommandFamily command_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
