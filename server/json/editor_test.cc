#include <boost/test/unit_test.hpp>

#include "server/json/editor.h"
#include "server/json/selection.h"

namespace capstan::json {

BOOST_AUTO_TEST_SUITE(element_buffer_test)

namespace {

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
      std::string text = "[" + std::string(item);
      for (int i = 1; i < 1000; ++i) text.append(",").append(item);
      text += ']';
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

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::json
