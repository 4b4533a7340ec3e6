// No operator's action loses an acknowledged write, applies a refused one or tears a transaction. It crosses the tables
// of redis-tests/operations.table, and checks that they lack no command or directive.
#include <boost/test/unit_test.hpp>
#include <cstdlib>

#include "base/random_testing.h"
#include "server/config/directives.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/command_info.h"
#include "simulation/operations/operations_simulator.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(operations_simulation_test)

namespace {

const OperationsTable& operations() {
  static const OperationsTable table = OperationsTable::read(CAPSTAN_SOURCE_DIR "/redis-tests/operations.table");
  return table;
}

std::set<std::string> names_in_actions() {
  std::set<std::string> names;
  for (const OperationsTable::Entry& action : operations().actions) {
    for (const CommandWords& line : action.lines) {
      if (line[0] == "covers") names.insert(line.begin() + 1, line.end());
      if (line[0] == "set") names.insert(line[1]);
      if (line[0] != "any" && line[0] != "each") continue;
      const CommandSpec& spec = *find_command(line[1]);
      const std::string name = command_full_name(spec.subcommands.empty() ? spec : *find_subcommand(spec, line[2]));
      names.insert(name);
      if (name == "config|set") names.insert(line[3]);
    }
  }
  return names;
}

bool is_request(const CommandSpec& spec) {
  const bool uses_data = has_keys(spec) || (spec.flags & kReadonly) != 0;
  return spec.name == "help" || !spec.subcommands.empty() || (uses_data && (spec.flags & kAdmin) == 0);
}

// Returns the first violation.
std::string play(const OperationsTable::Entry& action, uint64_t seed, Findings& findings, bool loses_leaders = false) {
  BOOST_TEST_CHECKPOINT(action.name << " with seed " << seed);  // for a CHECK that fails
  OperationsSimulator(seed, operations(), action, findings, loses_leaders).run();
  return std::exchange(findings.violation, {});
}

// CAPSTAN_ACTION selects one action.
void play_all(uint64_t seed, std::map<std::string, Findings>& by_action) {
  const char* const asked = std::getenv("CAPSTAN_ACTION");
  for (const OperationsTable::Entry& action : operations().actions) {
    const bool is_chosen = asked != nullptr ? action.name == asked : !kSanitized || action.name == "fence";
    if (action.has("real") || !is_chosen) continue;
    const std::string violation = play(action, seed, by_action[action.name]);
    BOOST_TEST(violation.empty(), action.name << " with seed " << seed << ": " << violation);
  }
}

}  // namespace

BOOST_AUTO_TEST_CASE(every_command_and_directive_is_in_an_action_or_harmless) {
  std::set<std::string> listed = names_in_actions();
  listed.insert(operations().harmless.begin(), operations().harmless.end());
  std::string missing;
  for (size_t i = 0; i < command_count(); ++i) {
    const std::string name = command_full_name(command_by_number(i));
    if (!is_request(command_by_number(i)) && !listed.contains(name)) missing += ' ' + name;
  }
  for (const Directive& directive : all_directives()) {
    const bool can_change =
        !directive.means_nothing() && (directive.flags & (kAtStartOnly | kProtected | kFixedValue)) == 0;
    if (can_change && !listed.contains(std::string(directive.name))) missing += ' ' + std::string(directive.name);
  }
  BOOST_TEST(missing.empty(), "redis-tests/operations.table lacks" << missing);
  for (const std::string& name : listed)
    BOOST_TEST((find_by_full_name(name) != nullptr || find_directive(name) != nullptr), name << " does not exist");
}

BOOST_AUTO_TEST_CASE(new_seeds_keep_every_write) {
  std::map<std::string, Findings> by_action;
  with_new_seeds({.sanitized = 2, .usual = OperationsSimulator::kTopologies},
                 [&](uint64_t seed) { play_all(seed, by_action); });
  for (auto& [action, findings] : by_action) {
    for (const CommandWords& option : operations().options) {
      const std::string name = "the option " + (option.empty() ? "" : option[0]);
      BOOST_TEST((kSanitized || findings.checked[name] > 0), action << " lacks " << name);
    }
    for (const OperationsTable::Entry& shape : operations().shapes) {
      for (const std::string level : {"STRONG", "EVENTUAL", "LOCAL"}) {
        if (!kSanitized && (level == "STRONG" || !shape.has("strong")))
          BOOST_TEST(findings.checked[shape.name + " at " + level] > 0U, action << " lacks " << shape.name << level);
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(lost_leaders_give_no_error_at_a_surviving_node) {
  const char* const asked = std::getenv("CAPSTAN_ACTION");
  with_new_seeds({.sanitized = 1, .usual = OperationsSimulator::kTopologies}, [asked](uint64_t seed) {
    for (const OperationsTable::Entry& action : operations().actions) {
      const bool is_chosen = asked != nullptr ? action.name == asked : !kSanitized || action.name == "split-and-merge";
      if (!action.has("unnoticed") || !is_chosen) continue;
      Findings findings;
      const std::string violation = play(action, seed, findings, true);
      BOOST_TEST(violation.empty(), action.name << " with seed " << seed << ": " << violation);
    }
  });
}

// Runs CAPSTAN_SEED, or one action twice. CAPSTAN_STORY prints the events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  std::map<std::string, Findings> runs;
  if (const char* const asked = std::getenv("CAPSTAN_SEED")) return play_all(std::stoull(asked), runs);
  for (const char* const run : {"first", "second"}) BOOST_TEST(play(operations().actions[0], 4, runs[run]).empty());
  BOOST_TEST((runs["first"] == runs["second"]), "a seed repeats its run");
}

#ifndef CAPSTAN_SANITIZED

namespace {

void expect_caught(TransactionMutant mutant, const std::string& action_name, const std::string& promise) {
  constexpr uint64_t kMostRuns = 40;
  const auto& action = *std::ranges::find(operations().actions, action_name, &OperationsTable::Entry::name);
  const ActiveMutant switched_on(mutant);
  Findings findings;
  for (uint64_t seed = 1; seed <= kMostRuns; ++seed) {
    const std::string violation = play(action, seed, findings);
    BOOST_TEST_MESSAGE("seed " << seed << ": " << violation);
    if (violation.starts_with(promise)) return;
  }
  BOOST_ERROR("the mutant is not caught");
}

}  // namespace

BOOST_AUTO_TEST_CASE(mutant_closes_a_shard_over_open_branches) {
  expect_caught(TransactionMutant::kClosesOverOpenBranches, "fence", "an acknowledged write is there");
}

BOOST_AUTO_TEST_CASE(mutant_closes_a_shard_over_prepared_branches) {
  expect_caught(TransactionMutant::kClosesOverPreparedBranches, "fence", "a closed shard");
}

BOOST_AUTO_TEST_CASE(mutant_commits_beside_a_refusal) {
  expect_caught(TransactionMutant::kCommitsBesideRefusal, "begin-import", "no transaction is torn");
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
