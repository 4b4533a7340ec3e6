// ACL. Subcommands that only read use the worker's own copy of the users; changes go through UserStore.
#include <absl/strings/escaping.h>
#include <openssl/rand.h>

#include "base/clock.h"
#include "base/text.h"
#include "server/client/access_control.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"
#include "server/node/user_store.h"
#include "server/table/arity.h"
#include "server/table/command_info.h"

namespace capstan {
namespace {

const acl::Users& users_of(const Call& call) { return call.session->host.access().users(); }

// ---- changes

// Runs `action` on worker 0. On success the reply is `*count`, or OK without one.
Outcome with_user_store(Call& call, std::function<void(UserStore&, const UserStore::Done&)> action,
                        const std::shared_ptr<int64_t>& count = nullptr) {
  return on_first_worker(call, [run = std::move(action), count](Node& node, const SendReply& send) {
    run(node.users(), [send, count](const Result<>& result) {
      if (!result || !count) return send_outcome(send, result);
      send([&](resp::Writer& writer) { writer.integer(*count); });
    });
  });
}

acl::Author author_of(const Call& call) { return call.session->host.access().author(*call.session); }

Outcome edit_users(Call& call, const UserStore::Edit& edit, const std::shared_ptr<int64_t>& count = nullptr) {
  const auto change = [author = author_of(call), edit](UserStore& store, const UserStore::Done& done) {
    store.change(author, edit, done);
  };
  return with_user_store(call, change, count);
}

// Rules apply to the user as clients see it. `requirepass` stays each node's own unless they change the passwords.
Result<> change_default_user(acl::Users& users, acl::Words rules, const Settings& settings) {
  auto user = std::make_shared<acl::User>(acl::effective_default_user(users, settings.require_pass));
  if (Result<> applied = user->apply(rules, settings.acl_all_channels, false); !applied) return applied;
  if (user->nopass() && !settings.require_pass.empty())
    return Error{ErrorCode::kInvalid, "The 'default' user cannot be nopass while requirepass is set"};
  acl::User defined = acl::effective_default_user(users, "");
  if (defined.apply(rules, settings.acl_all_channels, false) && defined.nopass()) user->set_password("");
  users[user->name()] = user;
  return {};
}

Result<> change_user(acl::Users& users, std::string_view name, acl::Words rules, const Settings& settings) {
  if (name == acl::kDefaultUser) return change_default_user(users, rules, settings);
  acl::UserSnapshot& entry = users[std::string(name)];
  auto user = std::make_shared<acl::User>(entry ? *entry : acl::User(name, settings.acl_all_channels));
  entry = user;
  return user->apply(rules, settings.acl_all_channels, false);
}

Outcome acl_setuser(Call& call) {
  const auto edit = [line = std::make_shared<OwnedArguments>(call.args), node = call.node](acl::Users& users) {
    return change_user(users, line->words()[2], line->words().subspan(3), *node->settings());
  };
  return edit_users(call, edit);
}

Outcome acl_deluser(Call& call) {
  const std::vector<std::string> names(call.args.begin() + 2, call.args.end());
  if (std::ranges::contains(names, acl::kDefaultUser))
    return reply_error(call, "ERR The 'default' user cannot be removed");
  const auto deleted = std::make_shared<int64_t>();
  const auto edit = [names, deleted](acl::Users& users) {
    *deleted = 0;
    for (const std::string& name : names) *deleted += static_cast<int64_t>(users.erase(name));
    return Result<>();
  };
  return edit_users(call, edit, deleted);
}

constexpr std::string_view kNoAclFile =
    "ERR This Redis instance is not configured to use an ACL file. Set aclfile, or use ACL SETUSER: its changes are "
    "stored at once.";

Outcome acl_load(Call& call) {
  if (call.session->host.settings().acl_file.empty()) return reply_error(call, kNoAclFile);
  return with_user_store(call, [author = author_of(call)](UserStore& store, const UserStore::Done& done) {
    store.load_acl_file(author, done);
  });
}

Outcome acl_save(Call& call) {
  if (call.session->host.settings().acl_file.empty()) return reply_error(call, kNoAclFile);
  return with_user_store(call, [](UserStore& store, const UserStore::Done& done) { done(store.save_acl_file()); });
}

// ---- reports

void write_selector(resp::Writer& writer, const acl::Selector& selector) {
  write_entry(writer, "commands", selector.describe_commands());
  write_entry(writer, "keys", selector.describe_keys());
  write_entry(writer, "channels", selector.describe_channels());
}

void write_user(resp::Writer& writer, const acl::User& user) {
  writer.map(user.level() != nullptr ? 7 : 6);
  writer.bulk("flags");
  writer.set(user.flags().size());
  for (const std::string_view flag : user.flags()) writer.bulk(flag);
  write_entry(writer, "passwords", user.password_hashes());
  write_selector(writer, user.selectors()[0]);
  writer.bulk("selectors");
  writer.array(user.selectors().size() - 1);
  for (const acl::Selector& selector : std::span(user.selectors()).subspan(1)) {
    writer.map(3);
    write_selector(writer, selector);
  }
  if (user.level() != nullptr) write_entry(writer, "consistency", user.level_text());
}

Outcome acl_getuser(Call& call) {
  const auto found = users_of(call).find(call.args[2]);
  found == users_of(call).end() ? call.reply().null() : write_user(call.reply(), *found->second);
  return Outcome::kDone;
}

Outcome acl_list(Call& call) {
  call.reply().array(users_of(call).size());
  for (const auto& [name, user] : users_of(call)) call.reply().bulk(user->describe());
  return Outcome::kDone;
}

Outcome acl_users(Call& call) {
  call.reply().array(users_of(call).size());
  for (const auto& [name, user] : users_of(call)) call.reply().bulk(name);
  return Outcome::kDone;
}

Outcome acl_whoami(Call& call) {
  call.reply().bulk(AccessControl::user_name(*call.session));
  return Outcome::kDone;
}

Outcome acl_cat(Call& call) {
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "ACL");
  std::vector<std::string> names;
  if (call.args.size() == 2) {
    for (const std::string_view category : acl::kCategories) names.emplace_back(category);
  } else if (const uint32_t category = acl::category_bit(call.args[2]); category != 0) {
    for (size_t i = 0; i < command_count(); ++i) {
      const CommandSpec& spec = command_by_number(i);
      if ((acl::traits_of(spec).categories & category) != 0) names.push_back(command_full_name(spec));
    }
  } else {
    return reply_error(call, "ERR Unknown category '" + std::string(call.args[2].substr(0, 128)) + "'");
  }
  call.reply().array(names.size());
  for (const std::string& name : names) call.reply().bulk(name);
  return Outcome::kDone;
}

// The command behind a CONSISTENCY prefix, as the dispatcher would find it.
acl::Words without_level_prefix(acl::Words words) {
  const CommandSpec* const first = words.size() < 3 ? nullptr : find_command(words[0]);
  if (first == nullptr || !first->is(kLevelPrefix)) return words;
  const Result<ParsedConsistency> parsed = parse_consistency(words.subspan(1));
  return parsed && 1 + parsed->used < words.size() ? words.subspan(1 + parsed->used) : words;
}

Outcome acl_dryrun(Call& call) {
  const auto found = users_of(call).find(call.args[2]);
  if (found == users_of(call).end()) return reply_error(call, "ERR User '" + std::string(call.args[2]) + "' not found");
  const acl::Words words = without_level_prefix(call.args.subspan(3));
  const CommandSpec* const spec = find_command_line(words);
  if (spec == nullptr) return reply_error(call, "ERR Command '" + std::string(words[0]) + "' not found");
  if (!arity_fits(*spec, words.size())) return reply_wrong_arity(call, *spec);
  const std::optional<acl::Denial> denial = found->second->check(*spec, words);
  denial ? call.reply().bulk(denial->dry_run_text()) : call.reply().ok();
  return Outcome::kDone;
}

void write_denial(resp::Writer& writer, const acl::DenialLog::Entry& entry) {
  writer.map(10);
  write_entry(writer, "count", entry.count);
  write_entry(writer, "reason", entry.reason);
  write_entry(writer, "context", entry.context);
  write_entry(writer, "object", entry.object);
  write_entry(writer, "username", entry.username);
  writer.bulk("age-seconds");
  writer.real(static_cast<double>(monotonic_ms() - entry.time_ms) / 1000);
  write_entry(writer, "client-info", entry.client_info);
  write_entry(writer, "entry-id", entry.id);
  write_entry(writer, "timestamp-created", entry.created_ms);
  write_entry(writer, "timestamp-last-updated", entry.updated_ms);
}

Outcome acl_log(Call& call) {
  constexpr int64_t kDefaultEntries = 10;
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "ACL");
  acl::DenialLog& denials = call.session->host.shared().denials();
  if (same_word(call.args.back(), "reset")) {
    denials.clear();
    call.reply().ok();
    return Outcome::kDone;
  }
  const std::optional<int64_t> count = call.args.size() == 3 ? integer_argument(call, 2) : kDefaultEntries;
  if (!count) return Outcome::kDone;
  const auto entries = denials.newest(static_cast<size_t>(std::max<int64_t>(*count, 0)));
  call.reply().array(entries.size());
  for (const acl::DenialLog::Entry& entry : entries) write_denial(call.reply(), entry);
  return Outcome::kDone;
}

Outcome acl_genpass(Call& call) {
  constexpr int64_t kDefaultBits = 256;
  constexpr int64_t kMaxBits = 4096;
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "ACL");
  const std::optional<int64_t> bits = call.args.size() == 3 ? integer_argument(call, 2) : kDefaultBits;
  if (!bits) return Outcome::kDone;
  if (*bits <= 0 || *bits > kMaxBits) {
    return reply_error(
        call,
        "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096");
  }
  char bytes[kMaxBits / 8];
  if (RAND_bytes(reinterpret_cast<unsigned char*>(bytes), sizeof bytes) != 1)
    return reply_error(call, "ERR the random number generator failed");
  call.reply().bulk(absl::BytesToHexString({bytes, sizeof bytes}).substr(0, static_cast<size_t>(*bits + 3) / 4));
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(
      call, "ACL",
      {
          "CAT [<category>]",
          "    Lists the categories, or the commands of one.",
          "DELUSER <username> [<username> ...]",
          "    Deletes users on all nodes, and disconnects their clients.",
          "DRYRUN <username> <command> [<arg> ...]",
          "    Tells whether the user may run the command.",
          "GENPASS [<bits>]",
          "    Returns a random password, by default of 256 bits.",
          "GETUSER <username>",
          "    Shows one user's rules.",
          "LIST",
          "    Shows all users as lines of an ACL file.",
          "LOAD",
          "    Replaces the users of all nodes with those in this node's aclfile.",
          "LOG [<count>|RESET]",
          "    Shows or clears the requests that this node has refused.",
          "SAVE",
          "    Writes the users to this node's aclfile.",
          "SETUSER <username> [<rule> ...]",
          "    Creates or changes a user on all nodes. The rule consistency=<level> sets its default level.",
          "USERS",
          "    Lists the user names.",
          "WHOAMI",
          "    Returns this connection's user name.",
      });
}

constexpr uint32_t kFlags = kAdmin | kNoscript;

constexpr CommandDefaults kDefaults = {.group = "server",
                                       .complexity = "At most O(N) for N rules, commands or log entries"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "cat",
     .arity = -2,
     .flags = kNoscript | kLoading | kStale,
     .run = acl_cat,
     .since = "6.0.0",
     .summary = "Lists the categories, or the commands of one",
     .syntax = "[<category:string>]"},
    {.name = "deluser",
     .arity = -3,
     .flags = kFlags | kLoading | kStale,
     .run = acl_deluser,
     .since = "6.0.0",
     .summary = "Deletes users and disconnects their clients",
     .syntax = "<username:string> …"},
    {.name = "dryrun",
     .arity = -4,
     .flags = kFlags | kAllSecret | kLoading | kStale,
     .run = acl_dryrun,
     .since = "7.0.0",
     .summary = "Tells whether a user may run a command",
     .syntax = "<username:string> <command:string> [<arg:string>…]"},
    {.name = "genpass",
     .arity = -2,
     .flags = kNoscript | kLoading | kStale,
     .run = acl_genpass,
     .since = "6.0.0",
     .summary = "Returns a random password",
     .syntax = "[<bits:integer>]"},
    {.name = "getuser",
     .arity = 3,
     .flags = kFlags | kLoading | kStale,
     .run = acl_getuser,
     .since = "6.0.0",
     .summary = "Shows one user's rules",
     .syntax = "<username:string>"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "6.0.0",
     .summary = "Lists the subcommands"},
    {.name = "list",
     .arity = 2,
     .flags = kFlags | kLoading | kStale,
     .run = acl_list,
     .since = "6.0.0",
     .summary = "Shows all users as lines of an ACL file"},
    {.name = "load",
     .arity = 2,
     .flags = kFlags | kLoading | kStale,
     .run = acl_load,
     .since = "6.0.0",
     .summary = "Replaces all users with those in the ACL file"},
    {.name = "log",
     .arity = -2,
     .flags = kFlags | kLoading | kStale,
     .run = acl_log,
     .since = "6.0.0",
     .summary = "Shows or clears the refused requests",
     .syntax = "[<count:integer>|RESET]"},
    {.name = "save",
     .arity = 2,
     .flags = kFlags | kLoading | kStale,
     .run = acl_save,
     .since = "6.0.0",
     .summary = "Writes the users to the ACL file"},
    {.name = "setuser",
     .arity = -3,
     .flags = kFlags | kAllSecret | kLoading | kStale,
     .run = acl_setuser,
     .since = "6.0.0",
     .summary = "Creates or changes a user",
     .syntax = "<username:string> [<rule:string>…]"},
    {.name = "users",
     .arity = 2,
     .flags = kFlags | kLoading | kStale,
     .run = acl_users,
     .since = "6.0.0",
     .summary = "Lists the user names"},
    {.name = "whoami",
     .arity = 2,
     .flags = kNoscript | kLoading | kStale,
     .run = acl_whoami,
     .since = "6.0.0",
     .summary = "Returns the connection's user name"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "acl",
     .arity = -2,
     .since = "6.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "Users and their permissions",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily acl_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
