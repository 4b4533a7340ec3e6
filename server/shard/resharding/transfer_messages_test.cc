// The messages of a split or merge, and what it writes to the shards and their feeds.
#include "server/shard/resharding/transfer_messages.h"

#include <boost/test/unit_test.hpp>
#include <set>

#include "formats/feed/transfer_marks.h"
#include "server/eval/evaluation_testing.h"
#include "server/eval/transaction_rows.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(transfer_messages_test)

namespace {

using backup::TransferMark;
using backup::TransferState;

const Clock kSomeClock{{LogId{1}, 2}, {LogId{LogId::kAgreedBit | 1}, 3}};
const backup::CopyCursor kSomeCursor{{kSomeClock, std::nullopt, 4}, 5};

CopyBatch some_batch() {
  CopyBatch batch{.sessions = {{"client", "reply"}}};
  backup::encode_string_change({backup::Change::Type::kReplace, 0, "key"}, Hlc{1}, "value", batch.changes);
  return batch;
}

TransferRequest some_request() {
  return {TransferRequest::Step::kApply,
          1,
          2,
          3,
          true,
          {4, 5},
          {6, 7},
          8,
          9,
          10,
          -11,
          kSomeCursor,
          some_batch(),
          kSomeClock,
          {{}, {{"tool", 12, 13, 14}}}};
}

TransferState some_state() {
  return {1, TransferState::Stage::kReleased, 2, 3, {4, 5}, {6, 7}, 8, true, 9, kSomeClock, 10, kSomeCursor};
}

TransferReply some_reply() {
  return {TransferReply::Status::kSpoiled,
          some_state(),
          {{}, {{"tool", 1, 2, 3}}},
          "why",
          4,
          {{5, 6}},
          some_batch(),
          kSomeCursor,
          7,
          true,
          false,
          kSomeClock};
}

// Views `changes`.
backup::Change first_change(std::string_view changes) {
  Decoder in(changes);
  backup::Change change;
  BOOST_REQUIRE(change.decode(in));
  return change;
}

}  // namespace

BOOST_AUTO_TEST_CASE(messages_survive_encoding_and_no_prefix_is_accepted) {
  const std::string request = to_bytes(some_request());
  const std::string reply = some_reply().encode();
  BOOST_TEST((to_bytes(from_bytes<TransferRequest>(request).value()) == request));
  BOOST_TEST((TransferReply::decode(reply).value().encode() == reply));
  BOOST_TEST(from_bytes<TransferRequest>(request)->control.subscribers.at(0).name == "tool");
  BOOST_TEST(TransferReply::decode(reply)->state.cursor.value().sessions.value() == 5u);
  for (size_t size = 0; size < request.size(); ++size)
    BOOST_TEST(!from_bytes<TransferRequest>(request.substr(0, size)));
  for (size_t size = 0; size < reply.size(); ++size) BOOST_TEST(!TransferReply::decode(reply.substr(0, size)));
  BOOST_TEST(!TransferReply::decode(reply + '\0'));
}

BOOST_AUTO_TEST_CASE(values_out_of_range_are_rejected) {
  std::vector requests(4, some_request());
  requests[0].step = static_cast<TransferRequest::Step>(13);
  requests[1].slots = {5, 4};
  requests[2].owned.end = kSlots + 1;
  requests[3].batch.changes.pop_back();
  for (const TransferRequest& request : requests) BOOST_TEST(!from_bytes<TransferRequest>(to_bytes(request)));
  std::vector replies(4, some_reply());
  replies[0].status = static_cast<TransferReply::Status>(3);
  replies[1].sizes[0].first = kSlots;
  replies[2].state.stage = static_cast<TransferState::Stage>(5);
  replies[3].state.owned = {7, 6};
  for (const TransferReply& reply : replies) BOOST_TEST(!TransferReply::decode(reply.encode()));
  BOOST_TEST(!TransferReply::decode("-CLUSTERDOWN no leader\r\n"));
}

BOOST_AUTO_TEST_CASE(a_mark_is_the_deletion_of_a_script) {
  const TransferMark mark{TransferMark::Step::kAcquisition, 1, 2, 3, {4, 5}, kSomeClock};
  std::string changes;
  mark.encode(changes);
  backup::Change change = first_change(changes);
  BOOST_TEST((backup::are_valid_changes(changes) && backup::is_transfer_mark(change) && change.body.empty()));
  const TransferMark read = TransferMark::decode(change).value();
  BOOST_TEST((read.step == mark.step && read.transfer == 1 && read.source == 2 && read.target == 3));
  BOOST_TEST((read.slots == mark.slots && read.target_start == kSomeClock));
  change.database = 0;
  BOOST_TEST((!backup::is_transfer_mark(change) && !TransferMark::decode(change)), "a user's key is no mark");
}

BOOST_AUTO_TEST_CASE(a_malformed_mark_is_rejected) {
  for (const TransferMark& mark : {TransferMark{.step = static_cast<TransferMark::Step>('x')},
                                   TransferMark{.slots = {4, 4}}, TransferMark{.slots = {4, kSlots + 1}}}) {
    std::string changes;
    mark.encode(changes);
    BOOST_TEST(!TransferMark::decode(first_change(changes)));
  }
  BOOST_TEST(!TransferMark::decode({backup::Change::Type::kReplace, kScriptDatabase, backup::kTransferMarkPrefix}));
}

BOOST_FIXTURE_TEST_CASE(the_state_is_read_from_its_record_and_from_the_keyspace, EvaluationFixture) {
  const std::string state = to_bytes(some_state());
  begin();
  evaluation().strings().set(KeyRef(0, backup::kTransferStateKey), state);
  BOOST_TEST(!backup::transfer_state_written_by(record()));
  commit();
  BOOST_TEST((backup::applied_transfer_state(keyspace()).owned == SlotRange()));
  evaluation().strings().set(KeyRef(kSystemDatabase, backup::kTransferStateKey), state);
  BOOST_TEST((to_bytes(backup::transfer_state_written_by(record()).value()) == state));
  commit();
  BOOST_TEST((to_bytes(backup::applied_transfer_state(keyspace())) == state));
}

// The statistics of one slot tell whether such a key exists. The cluster map is in slot 0.
BOOST_AUTO_TEST_CASE(each_kind_of_system_key_has_its_own_slot) {
  const std::set<Slot> slots{0, kTransactionSlot, slot_of(backup::kTransferStateKey), slot_of(backup::kIntactCopyKey)};
  BOOST_TEST(slots.size() == 4u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
