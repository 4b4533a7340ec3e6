// The encoding of the messages about writers' logs (quorum/writers/writer_protocol.h).
//
// Messages over the links, RESP arrays of bulk strings; numbers are decimal, clocks as they encode:
//   writers 1 <shard> records <asked> <log> <first> <record>…
//   writers 1 <shard> holds <writer> <got: 0 or 1> <at once: 0 or 1> <clock> [<retired>]
//   writers 1 <shard> cut <clock>                                   up to there, only my state has what you lack
//   writers 1 <shard> end <round> <round before> <log> <number>     a writer is gone: take no more of it
//   writers 1 <shard> ends <round> <log> <number> <still: 0 or 1>   number: what I hold
//   writers 1 <shard> stops <clock>                                 I shut down, and hold this
//
// <asked>: 0, records that have just been written; 1, the last of those that you lack; 2, the same, and there are more.
// Nothing more that you lack comes before you have got these, which you say with <got>: so little is on its way,
// however large the records are and slow the link is. <writer>: the log that the sender writes, 0 for none.
// A message with no <record> and <asked> 0 asks for `holds` at once.
// <retired>: the index in log R of the latest retirement that the sender has applied. The clock leaves out the writers
// that both nodes know to be retired, so it is complete for a node that never sends this word.
#pragma once

#include <functional>
#include <span>
#include <string_view>
#include <utility>
#include <variant>

#include "base/result.h"
#include "cluster/net/outgoing_bytes.h"
#include "cluster/net/words.h"
#include "quorum/writers/writer_protocol.h"
#include "server/replication/writers/record_logs.h"

namespace capstan {

inline constexpr std::string_view kWritersMessage = "writers";
inline constexpr std::string_view kWritersVersion = "1";

struct ReceivedRecords {
  Asked asked = Asked::kNo;
  Dot first;
  std::span<const std::string_view> records;  // encoded, and not checked yet
};
struct ReceivedCut {
  Clock clock;
};
struct StopNotice {
  Clock held;
};
using WriterMessage = std::variant<ReceivedRecords, Holdings, ReceivedCut, EndQuestion, EndAnswer, StopNotice>;

// words: the whole message. kInvalid: malformed. kNotFound: of a newer version.
Result<WriterMessage> decode_writer_message(std::span<const std::string_view> words);

class WriterMessageSender final : public WriterTransport {
 public:
  // Where messages for a node of that name are appended, whole; nullptr: it is not connected.
  using ToNode = std::function<resp::OutputBuffer*(std::string_view node)>;
  // Returns the bytes whose tail ToNode returns, for a connected node. If it is empty, large records are copied.
  using ToNodeSharing = std::function<cluster::OutgoingBytes&(std::string_view node)>;

  WriterMessageSender(ShardId shard, const RecordLogs& logs, ToNode to_node, ToNode to_node_urgently,
                      ToNodeSharing to_node_sharing)
      : shard_(shard),
        logs_(logs),
        to_node_(std::move(to_node)),
        to_node_urgently_(std::move(to_node_urgently)),
        to_node_sharing_(std::move(to_node_sharing)) {}

  bool connected(std::string_view node) const override { return to_node_(node) != nullptr; }
  void send(std::string_view node, const RecordRange& records, Asked asked) override;
  void send(std::string_view node, const Holdings& holdings) override;
  void send(std::string_view node, const EndQuestion& question) override;
  void send(std::string_view node, const EndAnswer& answer) override;
  void send_cut(std::string_view node, const Clock& cut) override;
  void send_stop(std::string_view node, const StopNotice& notice);

 private:
  void write(std::string_view node, std::string_view kind, const auto&... fields) const;

  const ShardId shard_;
  const RecordLogs& logs_;
  const ToNode to_node_;
  const ToNode to_node_urgently_;
  const ToNodeSharing to_node_sharing_;
};

}  // namespace capstan
