// Hash fields with deadlines, through all three layers of an Evaluation, against a plain map.
#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random.h"
#include "base/random_testing.h"
#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(field_deadlines_test)

namespace {

constexpr ElementKind kHashField = ElementKind::kField;
const KeyRef kHash(0, "hash");

// Runs the same random commands on an Evaluation and on a map.
class RandomHash {
 public:
  RandomHash(uint64_t seed, LogId log) : random_(seed), fixture_(log), ids_(random_.chance(0.5) ? 8 : 400) {
    lasting_ = random_.chance(0.5) ? 0 : 0.2;
  }

  void run_record() {
    now_ms_ += random_.chance(0.05) ? 100 : random_.between(0, 3);
    std::erase_if(expected_, [this](const auto& field) { return has_passed(field.second.second, now_ms_); });
    fixture_.begin(now_ms_, Hlc::at_ms(now_ms_));
    for (uint64_t left = 1 + random_.below(4); left > 0; --left) {
      fixture_.evaluation().conflicts().begin_command(nullptr);
      if (random_.chance(0.1) && fixture_.evaluation().log().agreed()) hash().remove_expired_fields(kHash, 20);
      run_command();
      fixture_.evaluation().version_editor().finish_command();
      if (random_.chance(0.3)) compare();
      fixture_.evaluation().version_editor().finish_command();
    }
    fixture_.propose();
    while (!fixture_.all_applied() && (!fixture_.evaluation().log().agreed() || random_.chance(0.6)))
      fixture_.apply_one();
    if (fixture_.all_applied()) compare_index();
  }

 private:
  using Fields = std::map<std::string, std::pair<int64_t, int64_t>>;  // value and deadline

  CollectionOperations& hash() { return fixture_.evaluation().collections(); }
  std::string_view keep(int64_t number) { return fixture_.evaluation().keep(std::to_string(number)); }
  std::string_view some_id() { return keep(random_.between(1, ids_)); }
  int64_t some_deadline() { return random_.chance(lasting_) ? kNeverExpires : now_ms_ + random_.between(1, 60); }

  void put_fields(uint64_t count) {
    std::vector<Element> fields;
    for (; count > 0; --count) {
      const int64_t value = random_.between(0, 99);
      const Element& field = fields.emplace_back(Element{some_id(), keep(value), some_deadline()});
      expected_[std::string(field.id)] = {value, field.expire_at_ms};
    }
    hash().put(kHash, kHashField, fields);
  }

  void run_command() {
    const std::string_view id = some_id();
    BOOST_REQUIRE((hash().find(kHash, kHashField).lookup == Lookup::kFound) == !expected_.empty());
    const auto field = expected_.find(std::string(id));
    BOOST_REQUIRE(hash().peek(kHash, id).exists == (field != expected_.end()));
    const uint64_t choice = random_.below(10);
    if (choice < 3) return put_fields(random_.chance(0.2) ? 200 : 1);
    if (choice < 6) {
      auto& value = expected_.try_emplace(std::string(id), 0, kNeverExpires).first->second.first;
      hash().add(kHash, kHashField, id, Number::integer(1), keep(++value));
      if (lasting_ == 0) hash().set_deadline(kHash, id, expected_[std::string(id)].second = some_deadline());
    } else if (field != expected_.end() && choice < 9) {
      hash().set_deadline(kHash, id, field->second.second = some_deadline());
    } else if (field != expected_.end()) {
      expected_.erase(field);
      BOOST_REQUIRE(hash().remove(kHash, kHashField, {&id, 1}) == expected_.empty());
    }
  }

  void compare() {
    Fields found;
    hash().for_each(kHash, [&](const Element& field) {
      found[std::string(field.id)] = {std::stoll(std::string(field.value)), field.expire_at_ms};
    });
    BOOST_REQUIRE(found == expected_);
    BOOST_REQUIRE_EQUAL(hash().live_size(kHash), expected_.size());
  }

  // The expiry index lists the hash exactly while it stores an expired field.
  void compare_index() {
    KeyState stored;
    fixture_.keyspace().reader().state_of(kHash.database, kHash.name, stored);
    std::vector<std::pair<Database, std::string>> listed;
    fixture_.keyspace().expiry().expired_keys(now_ms_, 10, listed);
    BOOST_REQUIRE_EQUAL(listed.size(), has_passed(stored.field_deadlines().first_ms, now_ms_));
  }

  Random random_;
  EvaluationFixture fixture_;
  const int64_t ids_;
  double lasting_ = 0;  // the share of fields without a deadline
  int64_t now_ms_ = 1000;
  Fields expected_;
};

void put_expiring(EvaluationFixture& fixture, std::string_view id, int64_t at_ms) {
  const Element field{id, "1", at_ms};
  fixture.evaluation().collections().put(kHash, kHashField, {&field, 1});
}

}  // namespace

BOOST_AUTO_TEST_CASE(commands_see_exactly_the_live_fields) {
  with_new_seeds(16, [](uint64_t seed) {
    RandomHash hash(seed, seed % 4 == 0 ? LogId{5} : EvaluationFixture::kRaftLog);
    for (int record = 0; record < 150; ++record) hash.run_record();
  });
}

BOOST_AUTO_TEST_CASE(only_a_strong_read_removes_an_expired_field) {
  for (const LogId log : {LogId{5}, EvaluationFixture::kRaftLog}) {
    EvaluationFixture fixture(log);
    fixture.begin(1);
    put_expiring(fixture, "early", 10);
    put_expiring(fixture, "late", 30);
    fixture.commit(20);
    CollectionOperations& hash = fixture.evaluation().collections();
    BOOST_TEST(hash.peek(kHash, "late").exists);
    BOOST_TEST(!fixture.evaluation().conflicts().has_outcome(), "a read of another field writes nothing");
    BOOST_TEST(!hash.peek(kHash, "early").exists);
    fixture.evaluation().version_editor().finish_command();
    BOOST_TEST(fixture.record().has_effect() == log.agreed());
  }
}

BOOST_AUTO_TEST_CASE(a_new_deadline_does_not_undo_a_concurrent_write) {
  EvaluationFixture fixture(LogId{5});
  fixture.begin(1, Hlc{1});
  put_expiring(fixture, "f", kNeverExpires);
  fixture.commit();
  fixture.begin(1, Hlc{2000});
  fixture.evaluation().collections().set_deadline(kHash, "f", 50);
  fixture.commit();
  fixture.apply_concurrent(kHash, {.kind = kHashField, .id = "f", .value = "new"}, Hlc{1000});
  fixture.begin(100);
  BOOST_TEST(fixture.evaluation().collections().element(kHash, "f").value_or("") == "new");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
