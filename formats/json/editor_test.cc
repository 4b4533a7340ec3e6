#include "formats/json/editor.h"

#include <boost/test/unit_test.hpp>

#include "formats/json/selection.h"
#include "formats/json/text.h"

namespace capstan::json {

BOOST_AUTO_TEST_SUITE(editor_test)

namespace {

std::string array_of(const std::string& item, int count) {
  std::string text = "[" + item;
  while (--count > 0) text.append(",").append(item);
  return text + ']';
}

// Assigns all matches as a leader would, and copies the new edits. Returns false if the steps do not suffice.
bool assigns_within(size_t steps, ElementSource& source, const std::string& path, MemorySource* edits = nullptr) try {
  Budget budget(steps);
  Document document(source, budget);
  Size written;
  Editor editor(document, {.log = LogId{LogId::kAgreedBit | 1}, .is_replicated = true}, written);
  const Path parsed = parse_path(path, budget).value();
  for (Node* const match : select(document, parsed)) editor.assign(*match, {"1"});
  editor.finish();
  if (edits != nullptr) document.elements().for_each_put([&](const Stored& edit) { edits->add(edit); });
  return true;
} catch (const Rejection&) {
  return false;
}

}  // namespace

BOOST_AUTO_TEST_CASE(stored_edits_do_not_make_a_command_exceed_its_steps) {
  for (const size_t name_bytes : {1, 300}) {
    for (const auto& [item, suffix] : {std::pair{"0", "[*]"},
                                       {R"({"a":{"b":[0,0]}})", "[*].a.b[0]"},
                                       {"[[[[[[[[0]]]]]]]]", "[*][0][0][0][0][0][0][0][-1]"},
                                       {R"({"a":{"a":{"a":{"n":0}}}})", "..n"}}) {
      const std::string name(name_bytes, 'n'), path = "$." + name + suffix;
      const std::string text = array_of(item, 1000);
      MemorySource plain, edited;
      for (MemorySource* const source : {&plain, &edited}) {
        source->add({kJsonRootId, kObjectRoot});
        source->add({name, text});
      }
      size_t steps = 1000;
      while (!assigns_within(steps, plain, path, &edited)) steps += steps / 10;
      BOOST_TEST(assigns_within(steps, edited, path), name_bytes << " bytes, then " << suffix);
      BOOST_TEST(!assigns_within(0, edited, path));
    }
  }
}

BOOST_AUTO_TEST_CASE(a_member_is_rewritten_only_if_its_edits_do_not_fit) {
  for (const size_t room : {1'000'000, 10'000}) {
    MemorySource source;
    source.add({kJsonRootId, array_of("0", 2000)});
    Budget budget;
    Document document(source, budget);
    Size written;
    Editor editor(document, {.log = LogId{1}, .is_replicated = true, .room_for_edits = room}, written);
    const Path path = parse_path("$[*]", budget).value();
    for (Node* const match : select(document, path)) editor.assign(*match, {"1"});
    editor.finish();
    BOOST_TEST(document.elements().all(kJsonEditPrefix).size() == (room == 10'000 ? 0U : 2000U));
    BOOST_TEST(text_of(document, document.root()) == array_of("1", 2000));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::json
