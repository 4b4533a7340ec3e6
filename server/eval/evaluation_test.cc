// Collections, as commands see them, beside a plain map: whatever of them is applied, pending, or changed by the record
// under construction.
#include "server/eval/evaluation.h"

#include <bit>
#include <boost/test/unit_test.hpp>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"
#include "server/eval/evaluation_testing.h"

namespace capstan {

using lmdb_store::Place;

BOOST_AUTO_TEST_SUITE(evaluation_test)

namespace {

using Records = EvaluationFixture;
const LogId kAgreed = Records::kRaftLog;

std::string score_bytes(double score) {
  std::string bytes(sizeof score, '\0');
  store_le(bytes.data(), std::bit_cast<uint64_t>(score));
  return bytes;
}

class Collections {
 public:
  Collections(uint64_t seed, ElementKind kind) : random_(seed), kind_(kind) {}

  void run() {
    for (int step = 0; step < 60; ++step) {
      make_record();
      while (!records_.all_applied() && random_.chance(0.45)) records_.apply_one();
    }
  }

 private:
  void make_record() {
    records_.begin();
    for (uint64_t changes = random_.below(4); changes > 0; --changes) {
      change();
      if (random_.chance(0.7)) verify();
    }
    verify();
    records_.propose();
  }

  std::string new_id() {
    std::string id(1 + random_.below(2), 'a');
    for (char& c : id) c = static_cast<char>('a' + random_.below(26));
    return id;
  }

  std::string new_value() {
    if (kind_ == ElementKind::kScore) return score_bytes(static_cast<double>(random_.below(5)));
    return kind_ == ElementKind::kMember ? std::string() : new_id();
  }

  void change() {
    const uint64_t what = random_.below(20);
    if (what == 0) {
      random_.chance(0.5) ? evaluation_.databases().clear(key_.database)
                          : static_cast<void>(evaluation_.keys().remove(key_));
      model_.clear();
    } else if (what < 8 && !model_.empty()) {
      remove_some();
    } else if (what < 10 && kind_ == ElementKind::kScore) {
      const std::string_view id = evaluation_.keep(new_id());
      const auto found = model_.find(std::string(id));
      const double before = found == model_.end() ? 0 : score_of(found->second);
      const std::string sum = score_bytes(before + 2);
      evaluation_.collections().add(key_, kind_, id, Number::real(2), sum);
      model_[std::string(id)] = sum;
    } else {
      put_some();
    }
  }

  void put_some() {
    std::vector<Element> elements;
    for (uint64_t left = random_.chance(0.05) ? 200 : 1 + random_.below(3); left > 0; --left) {
      elements.push_back({evaluation_.keep(new_id()), evaluation_.keep(new_value())});
      model_[std::string(elements.back().id)] = elements.back().value;
    }
    evaluation_.collections().put(key_, kind_, elements);
  }

  void remove_some() {
    std::vector<std::string_view> gone;
    uint64_t left = random_.chance(0.1) ? model_.size() : 1 + random_.below(std::min<uint64_t>(model_.size(), 3));
    for (; left > 0; --left) {
      const auto at = std::next(model_.begin(), static_cast<ptrdiff_t>(random_.below(model_.size())));
      gone.push_back(evaluation_.keep(at->first));
      model_.erase(at);
    }
    BOOST_TEST(evaluation_.collections().remove(key_, kind_, gone) == model_.empty());
  }

  static double score_of(std::string_view value) { return std::bit_cast<double>(load_le<uint64_t>(value.data())); }

  Place place_of(const std::string& id, const std::string& value) const {
    return kind_ == ElementKind::kScore ? lmdb_store::place_by_score(score_of(value), id)
                                        : lmdb_store::place_by_id(kind_, id);
  }

  bool ordered() const { return kind_ == ElementKind::kScore || kind_ == ElementKind::kPosition; }

  void verify() {
    const CollectionRead read = evaluation_.collections().find(key_, kind_);
    BOOST_REQUIRE((read.lookup == (model_.empty() ? Lookup::kMissing : Lookup::kFound)));
    BOOST_REQUIRE_EQUAL(read.size, model_.size());
    const std::string id = new_id();
    const auto found = model_.find(id);
    const std::optional<std::string_view> shown = evaluation_.collections().element(key_, id);
    BOOST_REQUIRE_EQUAL(shown.has_value(), found != model_.end());
    if (shown) BOOST_REQUIRE_EQUAL(*shown, found->second);
    if (model_.empty()) return;
    verify_order();
    verify_scan();
  }

  void verify_order() {
    std::vector<std::pair<std::string, std::string>> all;
    evaluation_.collections().for_each(key_,
                                       [&](const Element& element) { all.emplace_back(element.id, element.value); });
    BOOST_REQUIRE((std::map<std::string, std::string>(all.begin(), all.end()) == model_));
    BOOST_REQUIRE_EQUAL(all.size(), model_.size());
    const uint64_t from = random_.below(all.size());
    BOOST_REQUIRE_EQUAL(evaluation_.collections().at(key_, from).id, all[from].first);
    uint64_t next = from;
    evaluation_.collections().walk(key_, from, true, [&](const Element& element) {
      BOOST_REQUIRE_EQUAL(element.id, all[next].first);
      return next-- > 0;
    });
    BOOST_REQUIRE_EQUAL(next, UINT64_MAX);
    if (!ordered()) return;
    for (size_t i = 1; i < all.size(); ++i) {
      BOOST_REQUIRE((place_of(all[i - 1].first, all[i - 1].second) < place_of(all[i].first, all[i].second)));
    }
    BOOST_REQUIRE_EQUAL(evaluation_.collections().rank(key_, place_of(all[from].first, all[from].second)), from);
  }

  void verify_scan() {
    if (kind_ == ElementKind::kPosition) return;
    std::map<std::string, std::string> seen;
    uint64_t cursor = 0;
    do {
      cursor = evaluation_.collections().scan(key_, cursor, 1 + random_.below(50),
                                              [&](const Element& element) { seen.emplace(element.id, element.value); });
    } while (cursor != 0);
    BOOST_REQUIRE((seen == model_));
  }

  Random random_;
  const ElementKind kind_;
  Records records_;
  Evaluation& evaluation_ = records_.evaluation();
  const KeyRef key_{0, "key"};
  std::map<std::string, std::string> model_;  // id → value
};

// One string, and its TTL, beside a plain one.
class Strings {
 public:
  Strings(uint64_t seed, LogId log) : random_(seed), log_(log), records_(log) {}

  void run() {
    for (int step = 0; step < 60; ++step) {
      records_.begin();
      for (uint64_t changes = random_.below(6); changes > 0; --changes) {
        change();
        if (random_.chance(0.7)) verify();
      }
      verify();
      const uint64_t digest = evaluation_.keys().digest(key_);
      records_.propose();
      while (!records_.all_applied() && (!log_.agreed() || random_.chance(0.45))) records_.apply_one();
      records_.begin();
      BOOST_REQUIRE_EQUAL(evaluation_.keys().digest(key_), digest);
      verify();
    }
  }

 private:
  void change() {
    const uint64_t what = random_.below(20);
    if (what == 0) {
      evaluation_.keys().remove(key_);
      text_.reset();
    } else if (what < 4) {
      text_ = std::string(random_.chance(0.3) ? 9000 : random_.below(30), 's');
      evaluation_.strings().set(key_, evaluation_.keep(*text_), random_.chance(0.5));
    } else if (what < 7 && text_) {
      const auto at_ms = static_cast<int64_t>(1000 + random_.below(1000));
      evaluation_.keys().set_expiry(key_, at_ms);
      BOOST_REQUIRE_EQUAL(evaluation_.keys().expire_at_ms(key_), at_ms);
    } else if (const auto number = text_ ? Number::parse(*text_) : Number::integer(0);
               what < 11 && number && !number->is_real()) {
      text_ = std::to_string(number->as_integer() + 5);
      evaluation_.strings().add(key_, Number::integer(5), *text_);
    } else {
      const uint64_t offset = random_.below(text_ ? text_->size() + 5 : 5);
      const std::string bytes(1 + random_.below(3), static_cast<char>('0' + random_.below(10)));
      if (!text_) text_.emplace();
      splice(*text_, offset, bytes);
      evaluation_.strings().splice(key_, offset, evaluation_.keep(bytes));
    }
  }

  void verify() {
    const StringRead read = evaluation_.strings().get(key_);
    BOOST_REQUIRE((read.lookup == (text_ ? Lookup::kFound : Lookup::kMissing)));
    uint64_t size = 0;
    evaluation_.strings().size(key_, size);
    BOOST_REQUIRE_EQUAL(size, text_ ? text_->size() : 0);
    if (text_) BOOST_REQUIRE_EQUAL(read.value, *text_);
  }

  Random random_;
  const LogId log_;
  Records records_;
  Evaluation& evaluation_ = records_.evaluation();
  const KeyRef key_{0, "key"};
  std::optional<std::string> text_;
};

void run(ElementKind kind) {
  with_new_seeds(60, [kind](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) { Collections(seed, kind).run(); }
  });
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_hash_is_what_its_records_make_of_it) { run(ElementKind::kField); }
BOOST_AUTO_TEST_CASE(a_set_is_what_its_records_make_of_it) { run(ElementKind::kMember); }
BOOST_AUTO_TEST_CASE(a_list_is_what_its_records_make_of_it) { run(ElementKind::kPosition); }
BOOST_AUTO_TEST_CASE(a_sorted_set_is_what_its_records_make_of_it) { run(ElementKind::kScore); }

BOOST_AUTO_TEST_CASE(a_string_is_what_its_records_make_of_it) {
  for (const LogId log : {kAgreed, LogId{7}}) {
    with_new_seeds(200, [log](uint64_t seed) {
      BOOST_TEST_CONTEXT("seed " << seed << ", log " << log.value) { Strings(seed, log).run(); }
    });
  }
}

// Were it copied for each look or write, this would take minutes.
BOOST_AUTO_TEST_CASE(a_large_string_is_changed_in_place) {
  for (const LogId log : {kAgreed, LogId{7}}) {
    Records records(log);
    Evaluation& evaluation = records.evaluation();
    const KeyRef key(0, "key");
    const std::string large(50 << 20, 'x');
    records.begin();
    evaluation.strings().set(key, large);
    records.propose();
    records.apply_all();
    records.begin();
    for (uint64_t i = 0; i < 10000; ++i) {
      evaluation.strings().splice(KeyRef(0, evaluation.keep("key")), 1000 * i, "y");
      BOOST_REQUIRE_EQUAL(evaluation.strings().range(key, 1000 * i, 2).value, "yx");
    }
  }
}

// Were the set decoded for each member, here or where it is pending, this would take minutes.
BOOST_AUTO_TEST_CASE(a_set_that_takes_a_strings_place_is_kept_as_one) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  const KeyRef key(0, "key");
  const auto make_record = [&](const std::function<void()>& evaluate) {
    records.begin();
    evaluate();
    records.propose();
  };
  uint64_t members = 0;
  const auto add_members = [&] {
    for (int i = 0; i < 5000; ++i) {
      const Element element{evaluation.keep(std::to_string(members++)), {}};
      evaluation.collections().put(key, ElementKind::kMember, std::span(&element, 1));
      BOOST_REQUIRE_EQUAL(evaluation.collections().find(key, ElementKind::kMember).size, members);
    }
  };
  make_record([&] { evaluation.strings().set(key, "text"); });
  make_record([&] {
    evaluation.keys().remove(key);
    add_members();
  });
  BOOST_TEST((records.pending().find(0, "key")->collection() != nullptr));
  make_record(add_members);
}

namespace {

void write_text_and_set(Records& records, Hlc stamp) {
  const Element member{"member", {}};
  records.begin(0, stamp);
  records.evaluation().strings().set(KeyRef(0, "text"), "value");
  records.evaluation().collections().put(KeyRef(0, "set"), ElementKind::kMember, std::span(&member, 1));
  records.propose();
  records.apply_all();
}

}  // namespace

// A node whose clock is ahead has written it.
BOOST_AUTO_TEST_CASE(what_bears_a_later_time_expires_nevertheless) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  write_text_and_set(records, Hlc::at_ms(5000));
  for (const char* const name : {"text", "set"}) {
    const KeyRef key(0, name);
    records.begin(1000);
    evaluation.keys().set_expiry(key, 2000);
    records.propose();
    records.apply_all();
    records.begin(3000);
    BOOST_TEST(evaluation.keys().kind(key).has_value());
    BOOST_TEST(evaluation.keys().expire_at_ms(key) == 5000);
    records.propose();
    records.apply_all();
    records.begin(5001);
    BOOST_TEST(!evaluation.keys().kind(key).has_value());
    records.propose();
    records.apply_all();
  }
}

BOOST_AUTO_TEST_CASE(what_no_longer_expires_stays) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  write_text_and_set(records, Hlc::at_ms(1000));
  for (const char* const name : {"text", "set"}) {
    for (const int64_t at_ms : {int64_t{2000}, kNeverExpires}) {
      records.begin(1000);
      evaluation.keys().set_expiry(KeyRef(0, name), at_ms);
      records.propose();
      records.apply_all();
    }
    records.begin(3000);
    BOOST_TEST(evaluation.keys().kind(KeyRef(0, name)).has_value());
    BOOST_TEST(evaluation.keys().expire_at_ms(KeyRef(0, name)) == kNeverExpires);
    records.propose();
    records.apply_all();
  }
}

// Names that walks meet are gone before the record is.
BOOST_AUTO_TEST_CASE(a_walk_removes_the_expired_key_and_no_other) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  records.begin();
  for (const char* const name : {"a", "b", "c", "d", "e", "f"}) evaluation.strings().set(KeyRef(0, name), "value");
  records.propose();
  records.apply_all();
  std::vector<Scanned> found;
  uint64_t cursor = 0;
  records.begin();
  evaluation.databases().scan(0, cursor, 100, found);
  const std::string expired(found.front().key);  // where a draw ends that finds nothing behind it
  evaluation.keys().set_expiry(KeyRef(0, expired), 1000);
  records.propose();
  const auto removes_it = [&](const Record& record) {
    return record.keys.size() == 1 && record.keys[0].remove && record.keys[0].key == expired;
  };

  const Record& scanning = records.begin(2000);
  found.clear();
  evaluation.databases().scan(0, cursor, 100, found);
  BOOST_TEST(found.size() == 5);
  BOOST_TEST(removes_it(scanning));

  const Record& drawing = records.begin(2000);
  std::string_view drawn;
  for (int i = 0; i < 1000; ++i)
    BOOST_REQUIRE(
        (evaluation.databases().random_key(0, evaluation.databases().random_cursor(0), drawn) == Lookup::kFound &&
         drawn != expired));
  BOOST_TEST(removes_it(drawing));
}

// Were those that are gone passed for each one, this would take minutes.
BOOST_AUTO_TEST_CASE(many_elements_are_popped_from_either_end) {
  for (const bool last : {false, true}) {
    Records records;
    Evaluation& evaluation = records.evaluation();
    const KeyRef key(0, "key");
    std::vector<Element> elements;
    records.begin();
    const uint64_t count = test_size({.sanitized = 30000, .usual = 300000});
    for (uint64_t i = 0; i < count; ++i) elements.push_back({evaluation.keep(std::to_string(1000000 + i)), "value"});
    evaluation.collections().put(key, ElementKind::kPosition, elements);
    records.propose();
    records.apply_all();
    records.begin();
    for (uint64_t left = elements.size(); left > 0; --left) {
      const std::string_view id = evaluation.keep(evaluation.collections().at(key, last ? left - 1 : 0).id);
      BOOST_REQUIRE_EQUAL(evaluation.collections().remove(key, ElementKind::kPosition, std::span(&id, 1)), left == 1);
    }
  }
}

// Whether records are applied before a walk passes their keys, or after.
BOOST_AUTO_TEST_CASE(a_scan_meets_keys_once_while_they_are_applied) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  const auto set_keys = [&](int from, int to) {
    records.begin();
    for (int i = from; i < to; ++i) evaluation.strings().set(KeyRef(0, evaluation.keep(std::to_string(i))), "value");
    records.propose();
  };
  set_keys(0, 300);
  records.apply_all();
  set_keys(200, 500);
  set_keys(500, 700);
  std::map<std::string, int> met;
  uint64_t cursor = 0;
  int pieces = 0;
  do {
    records.begin();
    std::vector<Scanned> found;
    evaluation.databases().scan(0, cursor, 20, found);
    BOOST_TEST(found.size() <= 40);
    for (const Scanned& key : found) ++met[std::string(key.key)];
    if (++pieces % 5 == 0 && !records.all_applied()) records.apply_one();
  } while (cursor != 0);
  BOOST_TEST(met.size() == 700);
  for (const auto& [key, times] : met) BOOST_TEST(times == 1, key);
}

BOOST_AUTO_TEST_CASE(a_scan_shows_what_a_key_has_become) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  const KeyRef key(0, "key");
  const Element member{"member", {}};
  records.begin();
  evaluation.strings().set(key, "value");
  records.propose();
  records.apply_all();
  records.begin();
  evaluation.collections().assign(key, ElementKind::kMember, std::span(&member, 1));
  const auto shows_a_set = [&] {
    std::vector<Scanned> found;
    uint64_t cursor = 0;
    evaluation.databases().scan(0, cursor, 10, found);
    return found.size() == 1 && found[0].kind == ElementKind::kMember;
  };
  BOOST_TEST(shows_a_set(), "in the record itself");
  records.propose();
  records.begin();
  BOOST_TEST(shows_a_set(), "while it is pending");
}

BOOST_AUTO_TEST_CASE(keys_are_counted_as_the_record_leaves_them) {
  Records records;
  Evaluation& evaluation = records.evaluation();
  const KeyRef a(0, "a"), b(0, "b"), c(0, "c"), elsewhere(1, "a");
  records.begin();
  evaluation.strings().set(a, "value");
  records.propose();
  records.begin();
  BOOST_TEST(evaluation.databases().count(0) == 1);
  evaluation.strings().set(a, "other");
  evaluation.strings().set(b, "value");
  evaluation.strings().set(elsewhere, "value");
  BOOST_TEST(evaluation.databases().count(0) == 2);
  evaluation.keys().remove(a);
  evaluation.strings().set(c, "value");
  BOOST_TEST(evaluation.databases().count(0) == 2);
  BOOST_TEST(evaluation.databases().count(1) == 1);
  evaluation.keys().remove(c);
  BOOST_TEST(evaluation.databases().count(0) == 1);
  evaluation.databases().clear(0);
  BOOST_TEST(evaluation.databases().count(0) == 0);
  evaluation.strings().set(a, "value");
  BOOST_TEST(evaluation.databases().count(0) == 1);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
