// Nested writes to a JSON document on three replicas that exchange records late. Replica 0 writes the Raft log.
#include <absl/strings/str_replace.h>

#include <sstream>

#include "base/mutant.h"
#include "base/random.h"
#include "base/random_testing.h"
#include "formats/json/editor.h"
#include "formats/json/elements.h"
#include "server/testing/test_replica.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(nested_merge_test)

namespace {

using namespace test_replica;

// This policy decides between whole members, so every write rewrites its member.
constexpr Policy kWithoutEdits = Policy::kMax;

Script script_of(const std::string& text) {
  Script script(1);
  std::istringstream in(text);
  for (std::string word; in >> word;) word == ";" ? void(script.emplace_back()) : script.back().push_back(word);
  return script;
}

std::string bulk_text(const std::string& reply) {
  const size_t start = reply.find('\n') + 1;
  return reply.substr(start, reply.size() - start - 2);
}

class Group {
 public:
  explicit Group(uint64_t seed, Policy policy = Policy::kLww) : random(seed) {
    rules_.push_back({"*", policy});
    for (const uint64_t kind : {LogId::kAgreedBit, uint64_t{0}, uint64_t{0}})
      replicas_.emplace_back(LogId{kind | (1 + random.below(uint64_t{1} << 60))}, &rules_);
  }

  std::string write(size_t replica, const std::string& commands) {
    const Script script = script_of(commands);
    const Record& record = replicas_[replica].begin(Hlc{++time_});
    std::string replies = replicas_[replica].run(script);
    if (!record.has_effect()) return replies;
    for (const KeyEffect& key : record.keys) {
      compacted_texts += std::ranges::count(key.elements, ElementEffect::Action::kAssign, &ElementEffect::action);
      cuts += std::ranges::count_if(key.elements, [](const ElementEffect& element) {
        return element.value == kJsonCompactedMark && json::is_layout_edit(element.id);
      });
    }
    Encoder out(encoded_.emplace_back());
    encode_record(record, out);
    Decoder in(encoded_.back());
    replicas_[replica].write(records_.emplace_back(decode_record(record.dot.log, in).value()));
    return replies;
  }

  // Drops the effects.
  std::string ask(size_t replica, const std::string& commands) {
    replicas_[replica].begin(Hlc{++time_});
    return replicas_[replica].run(script_of(commands));
  }
  std::string get(size_t replica, const std::string& path = ".") {
    return bulk_text(ask(replica, "JSON.GET k " + path));
  }

  // Returns a replica, which may have got some records, or all.
  size_t step(bool gets_all = false) {
    const size_t replica = random.below(replicas_.size());
    if (random.chance(0.6)) return replica;
    for (const Record& record : records_) {
      if (gets_all || random.chance(0.9)) replicas_[replica].deliver(record);
    }
    return replica;
  }

  void converge() {
    for (TestReplica& replica : replicas_) {
      for (const Record& record : records_) replica.deliver(record);
    }
    for (const size_t other : {1, 2}) BOOST_REQUIRE_EQUAL(get(0), get(other));
  }

  Random random;
  int64_t compacted_texts = 0;
  int64_t cuts = 0;

 private:
  ResolveRules rules_;
  std::deque<std::string> encoded_;
  std::deque<Record> records_;
  std::deque<TestReplica> replicas_;
  // As in a real cluster, no two writes have the same dot and timestamp. The threads' caches rely on that.
  static inline uint64_t time_ = 0;
};

std::string padding(Random& random) { return '"' + std::string(random.chance(0.5) ? 3000 : 1, 'p') + '"'; }

// Each replica sets and deletes members of its own, and all increment and append, in an object and in an array's item.
bool independent_writes_survive(uint64_t seed, Policy policy) {
  Group group(seed, policy);
  const std::string part = R"({"n":0,"list":[0],"m0":0,"m1":0,"m2":0})";
  group.write(0,
              R"(JSON.SET k $ {"a":{"pad":)" + padding(group.random) + R"(,"b":)" + part + R"(,"c":[)" + part + "]}}");
  group.converge();
  std::map<std::string, std::string> expected;
  std::map<std::string, int> sums;
  for (int step = 1; step <= 25; ++step) {
    const size_t replica = group.step();
    const std::string at = group.random.chance(0.5) ? "$.a.b" : "$.a.c[?@.list]", value = std::to_string(step);
    const std::string own = at + ".m" + std::to_string(replica);
    const uint64_t kind = group.random.below(5);
    if (kind == 0) {
      group.write(replica, "JSON.NUMINCRBY k " + at + ".n " + value);
      expected[at + ".n"] = std::to_string(sums[at] += step);
    } else if (kind == 1) {
      group.write(replica, "JSON.ARRAPPEND k " + at + ".list " + value);
      expected[at + ".list[?@==" + value + "]"] = value;
    } else if (kind == 2) {
      group.write(replica, "JSON.ARRINSERT k $.a.c 0 " + value);
      expected["$.a.c[?@==" + value + "]"] = value;
    } else {
      group.write(replica, "JSON.MERGE k " + at + " {\"m" + std::to_string(replica) +
                               "\":" + (kind == 3 ? value : "null") + "}");
      expected[own] = kind == 3 ? value : "";
    }
  }
  group.converge();
  return std::ranges::all_of(expected,
                             [&](const auto& each) { return group.get(1, each.first) == '[' + each.second + ']'; });
}

std::string any_value(Random& random, int depth) {
  if (depth == 0 || random.chance(0.15)) return random.chance(0.04) ? padding(random) : std::to_string(random.below(3));
  const std::string first = any_value(random, depth - 1), second = any_value(random, depth - 1);
  return random.chance(0.5) ? '[' + first + ',' + second + ",7]" : R"({"a":)" + first + R"(,"b":)" + second + '}';
}

// Returns a write at the path or below it.
std::string any_command(Random& random, const std::string& path = "$") {
  constexpr std::string_view kSteps[] = {".a", ".b", ".c", "[0]", "[-1]", ".*", "['a',1]", "['b',0,0]", "[1:]"};
  std::string target = " k " + path;
  for (uint64_t steps = random.chance(0.1) ? 0 : 1 + random.below(3); steps > 0; --steps)
    target += kSteps[random.below(std::size(kSteps))];
  const std::string value = ' ' + any_value(random, 2),
                    index = ' ' + std::to_string(static_cast<int>(random.below(5)) - 2);
  const std::string commands[] = {
      "JSON.SET" + target + value,
      "JSON.MSET" + target + value + target + ".* 5",
      "JSON.MERGE" + target + R"( {"a":null,"c":{"a":1}})",
      "JSON.DEL" + target,
      "JSON.NUMINCRBY" + target + (random.chance(0.8) ? "..* 1" : " 0.5"),
      "JSON.ARRAPPEND" + target + value,
      "JSON.ARRINSERT" + target + index + value + " 9",
      "JSON.ARRPOP" + target + index,
      "JSON.ARRTRIM" + target + index + " 3",
      "JSON.SET k " + path + ' ' + any_value(random, 4) + (random.chance(0.8) ? " NX" : "")};
  return commands[random.below(std::size(commands))];
}

// Returns the replies and the outcome of a random history, in a member that has padding beside the written values.
std::string history_with_padding(uint64_t seed, size_t padding_bytes) {
  Group group(seed);
  group.write(0, R"(JSON.SET k $ {"m":{"pad":")" + std::string(padding_bytes, 'p') + R"(","v":)" +
                     any_value(group.random, 3) + "}}");
  group.converge();
  std::string replies;
  for (int step = 0; step < 12; ++step) {
    const size_t replica = group.step();
    replies += group.write(replica, any_command(group.random, "$.m.v"));
  }
  group.converge();
  return replies + group.get(1, "$.m.v");
}

// Returns the replies and the outcome of a random history, in which the leader often frees hidden text.
std::string history_with_compactions(Group& group) {
  const std::string long_text = '"' + std::string(60, 'x') + '"', garbage = '"' + std::string(20'000, 'p') + '"';
  const std::string value = absl::StrReplaceAll(any_value(group.random, 4), {{"2", long_text}});
  const std::string whole = R"(JSON.SET k $.m {"v":)" + value + '}';
  group.write(group.random.below(3), "JSON.SET k $ {} ; " + whole);
  group.converge();
  std::string outcome;
  for (int step = 0; step < 20; ++step) {
    const size_t replica = group.step(true);  // the number of records depends on when siblings are decided
    const std::string command =
        group.random.chance(0.1) ? whole : any_command(group.random, group.random.chance(0.1) ? "$.m" : "$.m.v");
    outcome += group.write(replica, absl::StrReplaceAll(command, {{",7]", ",7," + long_text + ']'}}));
    if (replica == 0) group.write(0, "JSON.SET k $.m.pad [" + garbage + "] ; JSON.SET k $.m.pad[0] 0");
  }
  group.converge();
  return outcome + group.get(1);
}

// Returns the replies and the outcome of a random history of one long array. Each assignment has a new text.
std::string history_with_trims(Group& group) {
  Random& random = group.random;
  const auto assignment = [](int step) {
    std::string command = R"(JSON.SET k $ {"m":{"l":[[)" + std::to_string(step) + ']';
    for (int i = 1; i < 300; ++i) command += ",[" + std::to_string(1000 * step + i) + ",77777777]";
    return command + "]}}";
  };
  group.write(0, assignment(0));
  group.converge();
  std::string outcome;
  for (int step = 1; step <= 16; ++step) {
    const size_t replica = group.step(true);
    const std::string near = std::to_string(static_cast<int>(random.below(8)) - 4), value = std::to_string(-step);
    const std::string far = std::to_string(random.below(100)),
                      end = std::to_string(-1 - static_cast<int>(random.below(100)));
    const std::string commands[] = {"JSON.ARRTRIM k m.l " + far + ' ' + end,
                                    "JSON.ARRTRIM k m.l " + far + " -1",
                                    "JSON.ARRPOP k m.l " + (random.chance(0.5) ? near : far),
                                    "JSON.ARRINSERT k m.l " + (random.chance(0.5) ? near : far) + " [" + value + "] 5",
                                    "JSON.NUMINCRBY k $.m.l[" + near + ',' + far + "][0] 5000",
                                    "JSON.ARRAPPEND k $.m.l[" + far + ',' + end + "] " + value,
                                    random.chance(0.3) ? assignment(step) : "JSON.ARRAPPEND k m.l " + value};
    outcome += group.write(replica, commands[random.below(std::size(commands))]);
    outcome += group.ask(replica, "JSON.GET k $.m.l[" + near + ',' + far + "] ; JSON.ARRLEN k m.l");
  }
  group.converge();
  return outcome + group.get(1) + group.ask(2, "COPY k c ; JSON.GET c");
}

std::string without_compaction(std::string (*history)(Group&), Group& group) {
  const ActiveMutant mutant(json::EditorMutant::kNeverCompacts);
  return history(group);
}

std::string zeros(size_t count) {
  std::string items = "[0";
  while (--count > 0) items += ",0";
  return items + ']';
}

// Runs on a lone replica that rewrites every member.
std::string replies_without_edits(const std::string& document, const std::string& commands) {
  ResolveRules rules;
  rules.push_back({"*", kWithoutEdits});
  TestReplica single(LogId{LogId::kAgreedBit | 1}, &rules);
  const Script load = script_of("JSON.SET k $ " + document);
  single.begin(Hlc{1});
  if (!document.empty()) single.run(load);
  return single.run(script_of(commands));
}

// The order of members may change where concurrent writes have taken their positions.
std::string sorted_bytes(std::string text) {
  std::ranges::sort(text);
  return text;
}

}  // namespace

BOOST_AUTO_TEST_CASE(nested_writes_merge_only_with_edits) {
  int failures_without_edits = 0;
  with_new_seeds(60, [&](uint64_t seed) {
    BOOST_TEST(independent_writes_survive(seed, Policy::kLww), "seed " << seed);
    failures_without_edits += failures_without_edits > 0 || !independent_writes_survive(seed, kWithoutEdits);
  });
  BOOST_TEST(failures_without_edits > 0);
}

BOOST_AUTO_TEST_CASE(a_merged_document_acts_like_its_text) {
  with_new_seeds(100, [](uint64_t seed) {
    Group group(seed);
    group.write(0, "JSON.SET k $ " + any_value(group.random, 4));
    group.converge();
    for (int step = 0; step < 50; ++step) {
      const size_t replica = group.step();
      const std::string before = group.get(replica);
      const std::string commands = any_command(group.random) + " ; JSON.GET k $ $..[0,1,-2] ; JSON.ARRLEN k $..*";
      BOOST_TEST_CONTEXT("seed " << seed << ", replica " << replica << ": " << commands << " on " << before) {
        if (!before.empty()) BOOST_REQUIRE(group.ask(replica, "COPY k c ; JSON.GET c").ends_with(before + "\r\n"));
        const std::string replies = group.write(replica, commands), expected = replies_without_edits(before, commands);
        if (sorted_bytes(replies) != sorted_bytes(expected)) BOOST_REQUIRE_EQUAL(replies, expected);
      }
    }
    group.converge();
  });
}

BOOST_AUTO_TEST_CASE(a_merge_does_not_depend_on_the_size_of_the_member) {
  with_new_seeds(150, [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    BOOST_REQUIRE_EQUAL(history_with_padding(seed, 0), history_with_padding(seed, 30'000));
  });
}

BOOST_AUTO_TEST_CASE(freeing_hidden_text_changes_no_merge) {
  int64_t compacted_texts = 0;
  with_new_seeds(100, [&](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Group compacting(seed), keeping(seed);
    BOOST_REQUIRE_EQUAL(history_with_compactions(compacting), without_compaction(history_with_compactions, keeping));
    BOOST_TEST(keeping.compacted_texts == 0);
    compacted_texts += compacting.compacted_texts;
  });
  BOOST_TEST(compacted_texts > 0);
}

BOOST_AUTO_TEST_CASE(a_cut_merges_like_the_removals_of_its_items) {
  int64_t cuts = 0, compacted_texts = 0;
  with_new_seeds(25, [&](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Group cutting(seed), removing(seed);
    BOOST_REQUIRE_EQUAL(history_with_trims(cutting), without_compaction(history_with_trims, removing));
    BOOST_TEST(removing.cuts == 0);
    cuts += cutting.cuts;
    compacted_texts += cutting.compacted_texts;
  });
  BOOST_TEST((cuts > 0 && compacted_texts > 0));
}

BOOST_AUTO_TEST_CASE(a_strong_write_does_not_undo_a_weak_write_of_another_value) {
  const std::string weak_writes[][3] = {
      {"JSON.ARRPOP k m.v 0", "$.m.v[?@=='admin']", "[]"},
      {"JSON.DEL k m.v", "$.m.v[?@=='admin']", "[]"},
      {"JSON.CLEAR k m.v", "$.m.v[?@=='admin']", "[]"},
      {"JSON.DEL k m", "$.m.v[?@=='admin']", "[]"},
      {"DEL k", "$.m.v[?@=='admin']", "[]"},
      {R"(JSON.SET k m {"v":["guest"]})", "$.m.v[0]", R"(["guest"])"},
      {"JSON.SET k m.v[1].n 7", "$.m.v[1].n", "[7]"},
      {"JSON.NUMINCRBY k m.v[1].n 5", "$.m.v[1].n", "[6]"},
  };
  const std::string text = '"' + std::string(100'000, 'p') + '"';
  std::string replacements = "JSON.SET k m.x 0";
  for (int i = 0; i < 6; ++i) replacements += " ; JSON.SET k m.x [" + text + ',' + text + "] ; JSON.ARRTRIM k m.x 1 0";
  // Each has the value of x, and writes that would make a single node rewrite the member.
  const std::string strong_writes[][2] = {
      {"0", "JSON.ARRAPPEND k m.v 1"},
      {text, "JSON.DEL k m.x"},
      {zeros(1100), "JSON.NUMINCRBY k $.m.x[*] 1"},
      {zeros(1100), "JSON.ARRTRIM k m.x 0 0"},
      {"0", replacements},
      {'"' + std::string(2'000'000, 'p') + '"', "JSON.ARRAPPEND k m.v 1 ; JSON.DEL k m.x"},
  };
  for (const auto& [x, strong] : strong_writes) {
    for (const auto& [weak, path, expected] : weak_writes) {
      Group group(1);
      group.write(0, R"(JSON.SET k $ {"m":{"v":["admin",{"n":1}],"x":)" + x + "}}");
      group.converge();
      group.write(1, weak);
      group.write(0, strong);
      group.converge();
      BOOST_TEST(group.get(2, path) == expected, weak << " beside " << strong.substr(0, 40));
    }
  }
}

// A formatted text is never cached.
BOOST_AUTO_TEST_CASE(a_repeated_read_shows_every_change) {
  with_new_seeds(40, [](uint64_t seed) {
    Group group(seed);
    group.write(0, R"(JSON.SET k $ {"a":{"a":)" + zeros(20) + R"(,"b":)" + any_value(group.random, 3) + "}}");
    group.write(0, "JSON.NUMINCRBY k $.a.a[*] 1");
    for (int step = 0; step < 20; ++step) {
      const size_t replica = group.step();
      const std::string change = any_command(group.random, "$.a.b");
      for (const std::string& before : {std::string(), std::string(), change + " ; "}) {
        std::string formatted = group.ask(replica, before + "JSON.GET k SPACE ~ . $.a");
        std::erase(formatted, '~');
        const std::string compact = group.ask(replica, before + "JSON.GET k . $.a");
        const auto text = [](const std::string& reply) {
          return reply.substr(reply.rfind('\n', reply.size() - 2) + 1);
        };
        BOOST_TEST_INFO("seed " << seed << ", step " << step);
        BOOST_REQUIRE_EQUAL(text(compact), text(formatted));
      }
      group.write(replica, change);
    }
  });
}

BOOST_AUTO_TEST_CASE(concurrent_writes_of_many_items_merge) {
  for (const size_t replica : {0, 1}) {
    Group group(replica);
    group.write(0, R"(JSON.SET k $ {"l":)" + zeros(1100) + R"(,"t":)" + zeros(1100) + '}');
    group.converge();
    group.write(2, "JSON.NUMINCRBY k $.l[*] 1 ; JSON.ARRPOP k t 0");
    group.write(replica, "JSON.NUMINCRBY k $.l[*] 10 ; JSON.ARRTRIM k t 0 1");
    group.converge();
    BOOST_TEST(group.get(1, "$.l[0,-1]") == "[11,11]");
    BOOST_TEST(group.get(1, "t") == "[0]");
  }
}

BOOST_AUTO_TEST_CASE(the_later_write_of_a_value_wins_and_the_other_is_a_sibling) {
  const std::string writes[] = {"JSON.SET k $.a.b.x N", R"(JSON.SET k $.a.b {"x":N})",
                                R"(JSON.SET k $ {"a":{"b":{"x":N}}})"};
  with_new_seeds(60, [&](uint64_t seed) {
    Group group(seed);
    group.write(0, R"(JSON.SET k $ {"a":{"b":{"x":0},"pad":)" + padding(group.random) + "}}");
    group.converge();
    const size_t first = group.random.below(3), second = (first + 1 + group.random.below(2)) % 3;
    for (const size_t replica : {first, second}) {
      std::string command = writes[group.random.below(3)];
      group.write(replica, command.replace(command.rfind('N'), 1, replica == first ? "1" : "2"));
    }
    group.converge();
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    BOOST_TEST(group.get(1, "a.b.x") == "2");
    const std::string siblings = group.ask(1, "SIBLINGS k FIELD a");
    BOOST_TEST(siblings.find(R"("x":1)") < siblings.rfind(R"("x":2)"), siblings);
    const size_t token = siblings.find('\n', 4) + 1;
    group.write(1, "RESOLVE k FIELD a CONTEXT " + siblings.substr(token, siblings.find('\r', token) - token) + " {}");
    BOOST_TEST(group.get(1) == R"({"a":{}})");
  });
}

BOOST_AUTO_TEST_CASE(writes_around_an_edit) {
  const std::string cases[][3] = {
      {"DEL k", "JSON.SET k a.b.x 1", R"({"a":{"b":{"x":1}}})"},
      {"JSON.DEL k a", "JSON.ARRAPPEND k a.c 1", R"({"a":{"c":[1]}})"},
      {"JSON.DEL k a.b.x", "JSON.SET k a.b.x 1", R"({"a":{"b":{"x":1},"c":[{"n":1},{"n":2}]}})"},
      {"JSON.ARRPOP k a.c 0", "JSON.SET k a.c[1].n 3", R"({"a":{"b":{"x":0},"c":[{"n":3}]}})"},
      {"JSON.ARRPOP k a.c", "JSON.ARRPOP k a.c", R"({"a":{"b":{"x":0},"c":[{"n":1}]}})"},
      {R"(JSON.SET k a {"c":[{"n":2}]})", "JSON.SET k a.c[0].n 3", R"({"a":{"c":[{"n":2}]}})"},
      {"JSON.SET k a 5", "JSON.SET k a.b.x 1", R"({"a":5})"},
  };
  for (const auto& [first, second, expected] : cases) {
    for (const size_t replica : {0, 1}) {
      Group group(replica);
      group.write(0, R"(JSON.SET k $ {"a":{"b":{"x":0},"c":[{"n":1},{"n":2}]}})");
      group.converge();
      group.write(replica, first);
      group.write(2, second);
      group.converge();
      BOOST_TEST(group.get(1) == expected);
    }
  }
}

BOOST_AUTO_TEST_CASE(an_edit_outlasts_the_removal_of_other_items_or_is_a_sibling) {
  for (const bool assigns : {false, true}) {
    Group group(assigns);
    group.write(0, R"(JSON.SET k $ {"l":[")" + std::string(9000, 'p') + R"(",{"n":0}]})");
    group.converge();
    group.write(0, assigns ? "JSON.SET k l [1]" : "JSON.ARRPOP k l 0");
    group.write(1, "JSON.NUMINCRBY k l[-1].n 9");
    group.converge();
    BOOST_TEST(group.get(2, "l") == (assigns ? "[1]" : R"([{"n":9}])"));
    BOOST_TEST(group.ask(2, "SIBLINGS k FIELD l").find(R"({"n":9}])") != std::string::npos);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
