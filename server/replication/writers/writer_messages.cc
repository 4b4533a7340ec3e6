#include "server/replication/writers/writer_messages.h"

namespace capstan {

namespace {

constexpr std::string_view kRecords = "records";
constexpr std::string_view kHolds = "holds";
constexpr std::string_view kCut = "cut";
constexpr std::string_view kEnd = "end";
constexpr std::string_view kEnds = "ends";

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
  } else {
    return Error{ErrorCode::kNotFound, "a newer message about writers' logs"};
  }
  if (!valid || !in.ok()) return Error{ErrorCode::kInvalid, "a malformed message about writers' logs"};
  return message;
}

void WriterMessageSender::write(std::string_view node, std::string_view kind,
                                absl::FunctionRef<void(MessageWriter&)> body) const {
  resp::OutputBuffer* const out = to_node_(node);
  if (out == nullptr) return;
  MessageWriter message(*out);
  message.word(kWritersMessage);
  message.word(kWritersVersion);
  message.number(shard_);
  message.word(kind);
  body(message);
}

void WriterMessageSender::send(std::string_view node, const RecordRange& records, Asked asked) {
  write(node, kRecords, [&](MessageWriter& message) {
    message.number(static_cast<unsigned>(asked));
    message.number(records.log.value);
    message.number(records.first);
    const RecordLog& log = logs_.logs().at(records.log);
    for (uint64_t number = records.first; number <= records.last; ++number) message.word(log.at(number));
  });
}

void WriterMessageSender::send(std::string_view node, const Holdings& holdings) {
  write(node, kHolds, [&](MessageWriter& message) {
    message.number(holdings.writer.value);
    message.number(holdings.got ? 1 : 0);
    message.number(holdings.at_once ? 1 : 0);
    message.value(holdings.clock);
    message.number(holdings.known_retirement);
  });
}

void WriterMessageSender::send(std::string_view node, const EndQuestion& question) {
  write(node, kEnd, [&](MessageWriter& message) {
    message.number(question.round);
    message.number(question.before);
    message.number(question.end.log.value);
    message.number(question.end.number);
  });
}

void WriterMessageSender::send(std::string_view node, const EndAnswer& answer) {
  write(node, kEnds, [&](MessageWriter& message) {
    message.number(answer.round);
    message.number(answer.held.log.value);
    message.number(answer.held.number);
    message.number(answer.still ? 1 : 0);
  });
}

void WriterMessageSender::send_cut(std::string_view node, const Clock& cut) {
  write(node, kCut, [&](MessageWriter& message) { message.value(cut); });
}

}  // namespace capstan
