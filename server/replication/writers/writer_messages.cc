#include "server/replication/writers/writer_messages.h"

#include "server/replication/peer_message.h"

namespace capstan {

namespace {

constexpr std::string_view kRecords = "records";
constexpr std::string_view kHolds = "holds";
constexpr std::string_view kCut = "cut";
constexpr std::string_view kEnd = "end";
constexpr std::string_view kEnds = "ends";
constexpr std::string_view kStops = "stops";

}  // namespace

Result<WriterMessage> decode_writer_message(std::span<const std::string_view> words) {
  WordReader in(words.subspan(3));
  bool valid = true;
  const auto number = [&in] { return in.number<uint64_t>(); };
  const auto dot = [&] {
    const Dot read{LogId{number()}, number()};
    valid = valid && !read.log.agreed() && read.log != LogId{};
    return read;
  };
  WriterMessage message;
  const std::string_view kind = in.next();
  if (kind == kRecords) {
    const uint64_t asked = number();
    const Dot first = dot();
    valid = valid && asked <= static_cast<uint64_t>(Asked::kMore) && first.number != 0;
    message = ReceivedRecords{static_cast<Asked>(asked), first, in.rest()};
  } else if (kind == kHolds) {
    Holdings holdings{LogId{number()}, number() != 0, number() != 0, in.value<Clock>(), in.more() ? number() : 0};
    valid = !holdings.writer.agreed() && holdings.clock.agreed() == 0;
    message = std::move(holdings);
  } else if (kind == kCut) {
    message = ReceivedCut{in.value<Clock>()};
  } else if (kind == kEnd) {
    message = EndQuestion{number(), number(), dot()};
  } else if (kind == kEnds) {
    message = EndAnswer{number(), dot(), number() != 0};
  } else if (kind == kStops) {
    message = StopNotice{in.value<Clock>()};
  } else {
    return Error{ErrorCode::kNotFound, "a newer message about writers' logs"};
  }
  if (!valid || !in.ok()) return Error{ErrorCode::kInvalid, "a malformed message about writers' logs"};
  return message;
}

void WriterMessageSender::write(std::string_view node, std::string_view kind, const auto&... fields) const {
  send_fields(to_node_(node), kWritersMessage, kWritersVersion, shard_, kind, fields...);
}

void WriterMessageSender::send(std::string_view node, const RecordRange& records, Asked asked) {
  resp::OutputBuffer* const out = to_node_(node);
  if (out == nullptr) return;
  {
    MessageWriter head(*out, records.last + 1 - records.first);
    write_fields(head, kWritersMessage, kWritersVersion, shard_, kRecords, static_cast<unsigned>(asked),
                 records.log.value, records.first);
  }
  resp::Writer writer(*out, resp::Protocol::kResp2);
  const RecordLog& log = logs_.logs().at(records.log);
  for (uint64_t number = records.first; number <= records.last; ++number) {
    const std::string_view record = log.at(number);
    const SharedBytes* const shared =
        record.size() >= kLargeBytes && to_node_sharing_ ? log.shared_at(number) : nullptr;
    if (shared != nullptr) {
      to_node_sharing_(node).append_bulk(*shared);
    } else {
      writer.bulk(record);
    }
  }
}

// A confirmation that queued behind this node's own data would shrink the peer's window, although that direction is
// free.
void WriterMessageSender::send(std::string_view node, const Holdings& holdings) {
  send_fields(to_node_urgently_(node), kWritersMessage, kWritersVersion, shard_, kHolds, holdings.writer.value,
              holdings.got, holdings.at_once, holdings.clock, holdings.known_retirement);
}

void WriterMessageSender::send(std::string_view node, const EndQuestion& question) {
  write(node, kEnd, question.round, question.before, question.end.log.value, question.end.number);
}

void WriterMessageSender::send(std::string_view node, const EndAnswer& answer) {
  write(node, kEnds, answer.round, answer.held.log.value, answer.held.number, answer.still);
}

void WriterMessageSender::send_cut(std::string_view node, const Clock& cut) { write(node, kCut, cut); }

void WriterMessageSender::send_stop(std::string_view node, const StopNotice& notice) {
  write(node, kStops, notice.held);
}

}  // namespace capstan
