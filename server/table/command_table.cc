#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/text.h"
#include "server/table/call.h"
#include "server/table/command_families.h"
#include "server/table/complete_row.h"

namespace capstan {
namespace {

constexpr size_t kMaxNameBytes = 64;

// CAPSTAN has these commands as subcommands that cover all nodes, so rename-command applies to both forms.
constexpr std::string_view kClusterWideForms[] = {"config", "slowlog"};

constexpr CommandFamily (*kFamilies[])() = {
    string_commands,
    substring_commands,
    increment_commands,
    bounded_increment_commands,
    comparison_commands,
    versioned_commands,
    bitmap_commands,
    bitfield_commands,
    key_commands,
    expiry_commands,
    object_commands,
    dump_commands,
    migrate_commands,
    sync_commands,
    keyspace_commands,
    transaction_commands,
    script_commands,
    function_commands,
    change_feed_commands,
    connection_commands,
    acl_commands,
    client_commands,
    command_commands,
    config_commands,
    info_commands,
    saving_commands,
    waiting_commands,
    slowlog_commands,
    latency_commands,
    memory_commands,
    debug_commands,
    server_commands,
    consistency_commands,
    cluster_commands,
    sentinel_commands,
    pubsub_commands,
    capstan_commands,
    hyperloglog_commands,
    set_commands,
    sorted_set_commands,
    sorted_set_range_commands,
    sorted_set_move_commands,
    sorted_set_combination_commands,
    hash_commands,
    field_expiry_commands,
    list_commands,
    list_end_commands,
    stream_commands,
    stream_read_commands,
    stream_group_commands,
    stream_claim_commands,
    stream_info_commands,
    stream_delete_commands,
    stream_idempotency_commands,
    stream_import_commands,
    sort_commands,
    sibling_commands,
    blocking_commands,
    geo_commands,
    geo_search_commands,
    json_read_commands,
    json_write_commands,
    json_update_commands,
    json_debug_commands,
    bloom_commands,
};

// The commands of all families by name, each with its family's defaults.
std::vector<std::pair<CommandSpec, CommandDefaults>> sorted_commands() {
  std::vector<std::pair<CommandSpec, CommandDefaults>> commands;
  for (const auto get_family : kFamilies) {
    const CommandFamily family = get_family();
    for (const CommandSpec& row : family.commands) commands.emplace_back(row, family.defaults);
  }
  std::ranges::sort(commands, {}, [](const auto& command) { return command.first.name; });
  return commands;
}

class CommandTable {
 public:
  CommandTable() {
    const auto top = sorted_commands();
    size_t count = top.size();
    for (const auto& [row, defaults] : top) count += row.subcommands.size();
    rows_.reserve(count);
    for (const auto& [row, defaults] : top) rows_.push_back(complete_row(row, defaults));
    for (size_t i = 0; i < top.size(); ++i) adopt_subcommands(i, top[i].second);
    for (CommandSpec& row : rows_) {
      row.number = client_names_.size();
      client_names_.push_back(row.name);
      const bool movable =
          row.keys.numkeys != 0 || row.keys.streams != 0 || row.keys.listed != 0 || !row.key_options.empty();
      CHECK(!movable || (row.flags & kMovableKeys) != 0, row.name);
    }
    for (size_t i = 0; i < top.size(); ++i) {
      sorted_.push_back(&rows_[i]);
      CHECK(by_name_.emplace(rows_[i].name, &rows_[i]).second, rows_[i].name);
    }
  }

  // false: no such command, or the new name is taken.
  bool rename(std::string_view name, std::string_view new_name) {
    const CommandSpec* const spec = find(name);
    if (spec == nullptr) return false;
    by_name_.erase(by_name_.find(lower(name)));
    const std::string_view kept_name = new_names_.emplace_back(lower(new_name));
    if (std::ranges::contains(kClusterWideForms, spec->name)) {
      const CommandSpec& cluster_wide = command_by_full_name("capstan|" + std::string(spec->name));
      const CommandSpec* const holder = find_subcommand(*cluster_wide.container, kept_name);
      if (holder != nullptr && holder != &cluster_wide) return false;
      client_names_[cluster_wide.number.value()] = kept_name;
    }
    if (new_name.empty()) {
      std::erase(sorted_, spec);
      return true;
    }
    return by_name_.emplace(kept_name, spec).second;
  }

  bool is_called(const CommandSpec& subcommand, std::string_view name) const {
    return !name.empty() && same_word(client_names_[subcommand.number.value()], name);
  }

  std::span<const CommandSpec* const> sorted() const { return sorted_; }
  const std::vector<CommandSpec>& rows() const { return rows_; }

  const CommandSpec* find(std::string_view name) const {
    if (name.size() > kMaxNameBytes) return nullptr;
    std::array<char, kMaxNameBytes> lowered;
    std::transform(name.begin(), name.end(), lowered.begin(), to_lower);
    const auto found = by_name_.find(std::string_view(lowered.data(), name.size()));
    return found == by_name_.end() ? nullptr : found->second;
  }

 private:
  // The rows of subcommands follow all commands; the reserved room keeps every row in its place.
  void adopt_subcommands(size_t number, const CommandDefaults& defaults) {
    CommandSpec& spec = rows_[number];
    if (spec.subcommands.empty()) return;
    const size_t first = rows_.size();
    for (const CommandSpec& subcommand : spec.subcommands) {
      CommandSpec& row = rows_.emplace_back(complete_row(subcommand, defaults));
      row.container = &spec;
      row.traits |= spec.traits & kKeepsCachingChoice;
    }
    spec.subcommands = std::span(&rows_[first], rows_.size() - first);
  }

  std::vector<CommandSpec> rows_;
  std::vector<const CommandSpec*> sorted_;
  absl::flat_hash_map<std::string_view, const CommandSpec*> by_name_;
  std::deque<std::string> new_names_;
  std::vector<std::string_view> client_names_;  // of subcommands, by number; empty for a disabled one
};

CommandTable& table() {
  static CommandTable instance;
  return instance;
}

}  // namespace

std::span<const CommandSpec* const> all_commands() { return table().sorted(); }

size_t command_count() { return table().rows().size(); }

const CommandSpec& command_by_number(size_t number) { return table().rows()[number]; }

std::string command_full_name(const CommandSpec& spec) {
  std::string name;
  if (spec.container != nullptr) name.append(spec.container->name).append("|");
  return name.append(spec.name);
}

const CommandSpec* find_by_full_name(std::string_view name) {
  static const auto by_name = [] {
    std::map<std::string, const CommandSpec*, std::less<>> all;
    for (const CommandSpec& row : table().rows()) all.emplace(command_full_name(row), &row);
    return all;
  }();
  const auto found = by_name.find(name);
  return found == by_name.end() ? nullptr : found->second;
}

const CommandSpec& command_by_full_name(std::string_view name) {
  const CommandSpec* const found = find_by_full_name(name);
  CHECK(found != nullptr, name);
  return *found;
}

const CommandSpec* find_command(std::string_view name) { return table().find(name); }

bool rename_command(std::string_view name, std::string_view new_name) { return table().rename(name, new_name); }

const CommandSpec* find_subcommand(const CommandSpec& container, std::string_view name) {
  const auto found = std::find_if(container.subcommands.begin(), container.subcommands.end(),
                                  [name](const CommandSpec& spec) { return table().is_called(spec, name); });
  return found == container.subcommands.end() ? nullptr : &*found;
}

std::string wrong_arity(const CommandSpec& spec) {
  return "ERR wrong number of arguments for '" + command_full_name(spec) + "' command";
}

}  // namespace capstan
