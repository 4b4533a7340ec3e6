// Input: a byte for the kind of transfer, a byte for the number of a message, and the words that replace this message.
// Both sides run on real keyspaces, and the transfer goes on afterwards.
#include <deque>

#include "lmdb-store/backend/memory_store.h"
#include "server/replication/transfer/question_queue.h"
#include "server/replication/transfer/rebuild.h"
#include "server/replication/transfer/rebuild_source.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

enum TransferKind : uint8_t { kFullTransfer, kMerkleTransfer, kRepairTransfer, kStreamedTransfer, kTransferKinds };
constexpr LogId kTransferLog{LogId::kAgreedBit | 1};

struct TransferReplica {
  // Writes a string, and adds to a set. Its long members put the set into pages, so it is sent in parts.
  void write() {
    const uint64_t index = log.last() + 1;
    const std::string text = std::to_string(index), member = text + std::string(64, 'm');
    Record record{.dot = {kTransferLog, index}, .hlc = Hlc{index}, .context = keyspace->meta().applied()};
    record.keys.push_back({.database = 0, .key = "{a}text", .elements = {{.value = text}}});
    record.keys.push_back({.database = 0, .key = "{a}set", .elements = {{.kind = ElementKind::kMember, .id = member}}});
    keyspace->applier().apply(record, Replay::kNo);
    log.append({1, encoded(record), {}});
  }

  lmdb_store::MemoryStore store;
  std::unique_ptr<lmdb_store::Keyspace> keyspace = std::move(lmdb_store::Keyspace::open(store, {}).value());
  consensus::Log log{{0, 0, consensus::Configuration({{1, "n1"}})}};
};

// Takes the RESP arrays out of the buffer, and appends each to `messages` as fields.
void take_messages(resp::OutputBuffer& out, std::deque<std::string>& messages) {
  const resp::Limits limits;
  resp::Parser parser(limits);
  resp::Arguments words;
  while (!out.empty()) {
    const auto parsed = parser.next(out.view(), words);
    CHECK(parsed.outcome == resp::Outcome::kCommand);
    messages.push_back(join_fields(Inputs(words.begin(), words.end())));
    out.consume(parsed.consumed);
  }
}

// As TransferServer does. Returns false for a malformed question.
bool answer_questions(QuestionQueue& questions, RebuildSource& source, const consensus::Log& log, int64_t now_ms,
                      std::deque<std::string>& answers) {
  constexpr size_t kMaxAnswers = 100;
  while (!questions.empty() && questions.has_room()) {
    CHECK(answers.size() < kMaxAnswers, "a stream ends");
    resp::OutputBuffer out;
    const bool is_streaming = questions.is_streaming();
    if (!source.answer(questions.front(), true, {log, {}, {}, {}, 1, nullptr, is_streaming}, now_ms, out)) return false;
    questions.answered(source.piece_end(), out.size());
    take_messages(out, answers);
  }
  return true;
}

// Passes every message through `tamper`. Returns whether the transfer completes.
bool transfer(uint8_t kind, const std::function<void(std::string&)>& tamper) {
  TransferReplica from, to;
  for (TransferReplica* const replica : {&to, &from, &from, &from}) replica->write();
  from.keyspace->damage().mark_lost(0, "{a}lost");
  RebuildSource source(0, kTransferLog, *from.keyspace, 100);
  Rebuild rebuild(0, kTransferLog, 1, "n1", *to.keyspace);
  if (kind == kMerkleTransfer) rebuild.keep_equal_buckets();
  if (kind == kRepairTransfer) rebuild.replace_only(from.keyspace->lost().buckets());
  if (kind == kStreamedTransfer) rebuild.allow_stream(1 << 20);
  while (kind == kRepairTransfer && to.log.last() < from.log.last()) to.write();
  QuestionQueue queue;
  for (int64_t step = 0; step < 20 && rebuild.state() == Rebuild::State::kCopying; ++step) {
    const int64_t now_ms = step * 4000;
    resp::OutputBuffer out;
    rebuild.go_on(now_ms, out);
    if (out.empty()) return false;
    if (step == 1) from.write();
    std::deque<std::string> questions;
    std::deque<std::string> answers;
    take_messages(out, questions);
    for (std::string& question : questions) {
      tamper(question);
      const std::vector<std::string_view> words = split_fields(question);
      // Peers checks the size.
      if (words.size() < 4 || !queue.add(words) || !answer_questions(queue, source, from.log, now_ms, answers))
        return false;
    }
    for (std::string& answer : answers) {
      tamper(answer);
      const std::vector<std::string_view> words = split_fields(answer);
      if (words.size() < 4 || !rebuild.receive(words, now_ms + 2000)) return false;
    }
  }
  if (rebuild.state() != Rebuild::State::kDone) return false;
  const Rebuild::Outcome outcome = rebuild.finish();
  CHECK(outcome.base.term <= outcome.source_term && outcome.base.index == to.keyspace->meta().applied()[kTransferLog]);
  CHECK(to.keyspace->flusher().begin(0, lmdb_store::Flusher::kWhole)->run().ok());
  return true;
}

bool run_state_transfer(std::string_view input) {
  if (input.size() < 2) return false;
  return transfer(static_cast<uint8_t>(input[0]) % kTransferKinds,
                  [input, left = int{input[1]}](std::string& message) mutable {
                    if (left-- == 0) message = input.substr(2);
                  });
}

Inputs state_transfer_samples() {
  Inputs samples;
  for (uint8_t kind = 0; kind < kTransferKinds; ++kind) {
    char number = 0;
    transfer(kind, [&](const std::string& message) {
      const bool repeats_tree = number > 3 && split_fields(message)[3].ends_with("tree");
      if (!repeats_tree) samples.push_back(std::string{static_cast<char>(kind), number} + message);
      ++number;
    });
  }
  return samples;
}

}  // namespace

Target state_transfer() { return {run_state_transfer, state_transfer_samples}; }

}  // namespace capstan::fuzz
