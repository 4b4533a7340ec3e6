// Input: the words of a message between nodes, or the name and the bytes of a binary value that messages carry. It
// covers decoding only: peers are authenticated, and Raft trusts a well-formed message.
#include "cluster/map/move_planner.h"
#include "cluster/membership/run_history.h"
#include "cluster/membership/swim_message.h"
#include "cluster/net/message_codec.h"
#include "formats/feed/transfer_marks.h"
#include "quorum/quorums/hint_messages.h"
#include "quorum/quorums/probe.h"
#include "quorum/repair/repair_message.h"
#include "server/execution/forwarding/call_batches.h"
#include "server/execution/reads/read_index_messages.h"
#include "server/replication/history/catch_up_message.h"
#include "server/replication/transfer/turn_message.h"
#include "server/replication/writers/writer_messages.h"
#include "server/shard/resharding/transfer_messages.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

template <typename T>
bool survives_encoding(std::string_view input) {
  Decoder in(input);
  const T value = T::decode(in);
  if (!in.done()) return false;
  const std::string bytes = encoded(value);
  Decoder again(bytes);
  CHECK(encoded(T::decode(again)) == bytes && again.done());
  return true;
}

bool run_raft_item(std::string_view bytes) {
  cluster::ShardMessage decoded;
  Decoder in(bytes);
  return cluster::decode_batch_item(in, decoded).ok();
}

bool run_value(std::string_view name, std::string_view bytes) {
  if (name == "probe") return survives_encoding<Probe>(bytes);
  if (name == "reply") return survives_encoding<ProbeReply>(bytes);
  if (name == "hints") return survives_encoding<HintBatch>(bytes);
  if (name == "repair") return survives_encoding<RepairMessage>(bytes);
  if (name == "retired") return survives_encoding<RetiredWriters>(bytes);
  if (name == "history") return survives_encoding<cluster::RunHistory>(bytes);
  if (name == "progress") return survives_encoding<cluster::NodeProgress>(bytes);
  if (name == "branch") return survives_encoding<BranchRequest>(bytes);
  if (name == "branch reply") return BranchReply::decode(bytes).error != kMalformedReplyError;
  if (name == "prepared") return PreparedRow::decode(bytes).has_value();
  if (name == "decision") return DecisionRow::decode(bytes).has_value();
  if (name == "step") return survives_encoding<TransferRequest>(bytes);
  if (name == "step reply") return TransferReply::decode(bytes).has_value();
  if (name == "transfer state") return survives_encoding<backup::TransferState>(bytes);
  if (name == "mark")
    return backup::TransferMark::decode({backup::Change::Type::kReplace, kScriptDatabase, bytes}).has_value();
  if (name == "raft item") return run_raft_item(bytes);
  if (name == "gossip") return cluster::SwimMessage::decode(bytes).has_value();
  return name == "members" && consensus::Configuration::decode(bytes).ok();
}

bool run_call(std::span<const std::string_view> words) {
  resp::OutputBuffer out;
  const Result<std::unique_ptr<Task>> task = decode_call(words, 1000);
  if (task) encode_notice(**task, Answer::Outcome::kRefused, out);
  if (!task && task.error().code == ErrorCode::kNotFound) encode_unsupported(words[2], "n1", out);
  return task.ok();
}

bool run_calls(std::span<const std::string_view> words) {
  CallBatchReader reader(words);
  MessageBuffer out;
  while (const std::unique_ptr<Task> task = reader.next()) CHECK(batch_answer(*task, "+OK\r\n", 0, Clock(), out));
  return reader.ok();
}

bool run_answer(std::span<const std::string_view> words) {
  const Result<Answer> answer = decode_answer(words);
  if (!answer) return false;
  Task tasks[4];
  tasks[0].payload = Transaction();
  tasks[1].payload = DigestRequest();
  tasks[2].payload = HoldersRequest();
  tasks[3].payload = Run();
  for (Task& task : tasks) static_cast<void>(take_answer(*answer, task));
  return true;
}

bool run_catch_up(std::span<const std::string_view> words) {
  const Result<CatchUpMessage> message = CatchUpMessage::decode(words, LogId{LogId::kAgreedBit | 1});
  if (message) CHECK(message->runs.empty() == (message->bytes == 0));
  return message.ok();
}

bool run_peer_message(std::string_view input) {
  const std::vector<std::string_view> words = split_fields(input);
  if (words.size() < 2) return false;  // the sizes here are those that Peers checks
  if (cluster::ShardMessage raft; words[0] == cluster::kRaftMessage) return cluster::decode_message(words, raft).ok();
  if (words[0] == kCallMessage) return run_call(words);
  if (words[0] == kAnswerMessage) return run_answer(words);
  if (words[0] == kCallsMessage) return run_calls(words);
  if (words[0] == kAnswersMessage) return read_answers(words, [](const Answer&) {}).ok();
  if (words[0] == kUnblockMessage) return decode_unblock(words).ok();
  if (words[0] == kReadIndexMessage) return ReadIndexMessage::decode(words).ok();
  if (words[0] == kWritersMessage) return words.size() >= 4 && decode_writer_message(words).ok();
  if (words[0] == kCatchUpMessage && words.size() >= 4) return run_catch_up(words);
  if (words[0] == kRebuildMessage && words.size() >= 4)
    return TurnMessage::decode(WordReader(std::span(words).subspan(3))).ok();
  return run_value(words[0], words[1]);
}

std::string branch_request_sample() {
  const std::string_view move[] = {"LMOVE", "a", "b", "LEFT", "RIGHT"};
  const std::string_view lock[] = {kLockKeys.name, "client"};
  BranchRequest request{.header = {.id = {1, 2, 3}, .client_node = "n1"}, .number = 1, .participants = {1, 2}};
  request.calls.push_back({.spec = find_command("lmove"), .arguments = OwnedArguments(move), .guests = {{"b", ""}}});
  request.calls.push_back({.spec = &kLockKeys, .database = kSessionDatabase, .arguments = OwnedArguments(lock)});
  return encoded(request);
}

Inputs transfer_samples(const std::string& call, const Clock& clock) {
  const backup::CopyCursor cursor{{clock, backup::SnapshotPosition{1, 2, true, "k", "e"}}};
  const backup::FeedControl control{{}, {{"tool", 1, 2, 3}}};
  const backup::TransferState state{.id = 1, .target_start = clock, .cursor = cursor};
  CopyBatch batch{.sessions = {{"client", "reply"}}};
  backup::TransferMark{.target_start = clock}.encode(batch.changes);
  Decoder changes(batch.changes);
  backup::Change mark;
  CHECK(mark.decode(changes));
  const std::string request = encoded(TransferRequest{.cursor = cursor, .batch = batch, .control = control});
  const TransferReply reply{.state = state, .control = control, .position = 1, .sizes = {{1, 2}}, .batch = batch};
  return {join_fields({call, "step", "1", request}),
          join_fields({"step", request}),
          join_fields({"step reply", reply.encode()}),
          join_fields({"transfer state", encoded(state)}),
          join_fields({"mark", std::string(mark.key)}),
          join_fields({"progress", encoded(cluster::NodeProgress{.epoch = 2, .transfer = {1, 2, 3, 4}})})};
}

Inputs recovery_samples(const std::string& clock, const std::string& record, const std::string& members) {
  EncodedRun entries;
  entries.add({3, record, members});
  entries.add({3, record, {}});
  EncodedRun writes;
  writes.add({0, record, {}});
  const std::string batch = join_fields({"history", "1", "0", "batch", "7", "2", "3", "1000", "1"});
  return {join_fields({"history", "1", "0", "at", clock}),
          join_fields({"history", "1", "0", "ask", clock, "7"}),
          batch,
          join_fields({batch, "1", "1", writes.bytes, std::to_string(LogId::kAgreedBit | 1), "4", entries.bytes}),
          join_fields({"rebuild", "3", "0", "turn", "5", "2", "9"}),
          join_fields({"rebuild", "3", "0", "turn-reply", "5", "1", "9", "1000000"})};
}

Inputs peer_message_samples() {
  const Clock applied{{LogId{1}, 2}, {LogId{LogId::kAgreedBit | 1}, 3}};
  const std::string clock = encoded(applied);
  const std::string record = encoded(Record{.dot = {LogId{1}, 1}});
  const std::string members = consensus::Configuration({{1, "n1"}}, {{2, "n2"}}).encode();
  const std::string call = join_fields({"call", "1", "7", "8", "0", "strong", "2", "100"});
  RetiredWriters retired;
  retired.add({LogId{1}, 2}, 3);
  consensus::Message append{.kind = consensus::MessageKind::kAppend, .from = 1, .to = 2, .term = 3, .commit = 4};
  append.entries = {{3, record, members}};
  std::string item;
  cluster::encode_batch_item(1, append, Encoder(item));
  std::vector<Event> events{{EventClass::kList, 1, "rpush", "k"}, {EventClass::kMessage, 0, "", "news", "text"}};
  Inputs samples = {
      join_fields({"raft item", item}),
      join_fields({"raft", "1", "0", "append", "1", "2", "3", "commit", "4", "entries", "1", "3", record, members}),
      join_fields({call, "once", "me", "1", "seen", clock, "blocked", "5", "command", "0", "get", "GET", "k"}),
      join_fields({call, "maxage", "5", "w", "2", "exec", "1", "0", "k", "9", "0", "incr", "2", "INCR", "k"}),
      join_fields({call, "watch", "0", "k"}),
      join_fields({call, "default", "command", "0", "set", "SET", "k", "v"}),
      join_fields({call, "reach", "7", "earlier", "1", clock, "command", "0", "rename", "RENAME", "a", "b"}),
      join_fields(
          {call, "reach", "35", "runid", "0", "1", "0", "me", "1", "9", "exec", "0", "0", "incr", "2", "INCR", "k"}),
      join_fields({call, "probe", "5", "command", "0", "blpop", "BLPOP", "k", "0"}),
      join_fields({call, "branch", branch_request_sample()}),
      join_fields({"branch", branch_request_sample()}),
      join_fields({"branch reply", BranchReply{.results = {{"+OK\r\n"}, {"", 1, {"k"}}}}.encode()}),
      join_fields({"branch reply", BranchReply{.results = {{":1\r\n", 0, {}, take_events(events)}}}.encode()}),
      join_fields({"prepared", PreparedRow{.locks = {{}, {1, {}}, {1, "k"}}, .record = record}.encode()}),
      join_fields({"decision", DecisionRow{Hlc{1}, {1, 2}}.encode()}),
      join_fields({"answer", "1", "7", "spanned", std::string(10, '\1'), "0", clock, "+OK\r\n"}),
      join_fields({"answer", "1", "7", "running", "5000"}),
      join_fields({"answer", "1", "7", "spans"}),
      join_fields({"answer", "1", "7", "done", "0", clock, "+OK\r\n", "5", "2"}),
      join_fields({"calls", "1", "0", "\2\2\1\1\100\100", "call id:\1\3get\2\3GET\1k"}),
      join_fields({"answers", "1", "0", clock, "call id:\1\3+OK"}),
      join_fields({"unblock", "1", "7", "timeout"}),
      join_fields({"readindex", "1", "0", "grant", "7", "2", clock, "1", "3", "1000"}),
      join_fields({"writers", "1", "0", "records", "0", "1", "1", record}),
      join_fields({"writers", "1", "0", "holds", "1", "0", "1", encoded(Clock{{LogId{1}, 2}}), "3"}),
      join_fields({"writers", "1", "0", "ends", "1", "1", "2", "0"}),
      join_fields({"probe", encoded(Probe{.applied = applied, .keys = "\1\1k"})}),
      join_fields({"reply", encoded(ProbeReply{.applied = applied, .digests = {1, 2}})}),
      join_fields({"hints", encoded(HintBatch{1, applied, {{{LogId{1}, 1}, {record}}}})}),
      join_fields({"repair", encoded(RepairMessage{.source = "n1", .clock = applied})}),
      join_fields({"retired", encoded(retired)}),
      join_fields({"history", encoded(cluster::RunHistory{1, {{2, {3, 4}}}})}),
      join_fields(
          {"gossip", cluster::SwimMessage{.origin = "n1", .target = "n2", .updates = {{"n3", 1, true, ""}}}.encode()}),
      join_fields({"progress", encoded(cluster::NodeProgress{2, false, {{1, 2}}, {{1, 9}}})}),
      join_fields({"members", members}),
  };
  std::ranges::move(transfer_samples(call, applied), std::back_inserter(samples));
  std::ranges::move(recovery_samples(clock, record, members), std::back_inserter(samples));
  return samples;
}

}  // namespace

Target peer_messages() { return {run_peer_message, peer_message_samples}; }

}  // namespace capstan::fuzz
