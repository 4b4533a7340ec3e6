#include "server/eval/transaction_rows.h"

#include <boost/test/unit_test.hpp>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(transaction_rows_test)

using RowKind = TransactionRowName::Kind;

BOOST_AUTO_TEST_CASE(every_name_lies_in_one_slot_and_comes_back) {
  for (const RowKind kind : {RowKind::kPrepared, RowKind::kDecision}) {
    for (const TransactionId id : {TransactionId{}, TransactionId{'}', '{', '}'}, TransactionId{300, UINT64_MAX, 1}}) {
      const std::string name = TransactionRowName{kind, id}.encode();
      BOOST_TEST(slot_of(name) == kTransactionSlot);
      const std::optional<TransactionRowName> read = TransactionRowName::decode(name);
      BOOST_TEST((read && read->kind == kind && read->id == id));
      for (const std::string& other :
           {name + 'x', name.substr(0, name.size() - 1), name.substr(1), "{t}x" + name.substr(4)})
        BOOST_TEST(!TransactionRowName::decode(other));
    }
  }
}

BOOST_AUTO_TEST_CASE(rows_have_their_stored_format) {
  using namespace std::string_literals;
  const PreparedRow prepared{Hlc{1}, {{}, {2, {}}, {3, "key"}}, LogId{4}, "record"};
  const std::string prepared_bytes = "\1\0\0\0\0\0\0\0\3\0\1\2\2\3\3key\4\0\0\0\0\0\0\0record"s;
  BOOST_TEST(prepared.encode() == prepared_bytes);
  BOOST_TEST(PreparedRow::decode(prepared_bytes).value().encode() == prepared_bytes);
  for (size_t size = 0; size < prepared_bytes.size() - prepared.record.size(); ++size)
    BOOST_TEST(!PreparedRow::decode(prepared_bytes.substr(0, size)));
  BOOST_TEST(!PreparedRow::decode(std::string(prepared_bytes).replace(9, 1, "\3\0"s)), "an unknown kind of lock");

  const std::string decision_bytes = "\5\0\0\0\0\0\0\0\1\xac\2"s;
  BOOST_TEST((DecisionRow{Hlc{5}, {1, 300}}.encode() == decision_bytes));
  BOOST_TEST(DecisionRow::decode(decision_bytes).value().encode() == decision_bytes);
  for (const size_t size : {0, 7, 10}) BOOST_TEST(!DecisionRow::decode(decision_bytes.substr(0, size)));
}

BOOST_FIXTURE_TEST_CASE(rows_are_found_among_other_system_keys, EvaluationFixture) {
  const std::string name = TransactionRowName{RowKind::kDecision, {1, 2, 3}}.encode();
  for (const std::string_view key : {std::string_view("other"), std::string_view(name)}) {
    BOOST_TEST((!has_transaction_rows(keyspace()) && transaction_rows(keyspace()).empty()));
    begin();
    evaluation().strings().set(KeyRef(kSystemDatabase, key), "row");
    commit();
  }
  move_rows_to_disk();
  const std::vector<TransactionRowName> rows = transaction_rows(keyspace());
  BOOST_TEST((has_transaction_rows(keyspace()) && rows.size() == 1 && rows[0].encode() == name));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
