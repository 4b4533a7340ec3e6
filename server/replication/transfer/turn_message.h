// Decodes the messages of SiteTurns, whose header describes them.
#pragma once

#include "server/replication/transfer/rebuild_wire.h"
#include "server/replication/transfer/site_turns.h"

namespace capstan {

struct TurnMessage {
  // kInvalid: malformed. `in` begins with the message's kind.
  static Result<TurnMessage> decode(WordReader in) {
    TurnMessage message;
    message.is_question = in.next() == "turn";
    message.round = in.number<uint64_t>();
    const auto state = in.number<unsigned>();
    message.report.commit = in.number<consensus::Index>();
    message.report.key_bytes = in.more() ? in.number<uint64_t>() : 0;
    if (!in.ok() || state > static_cast<unsigned>(SiteTurns::State::kTransfers)) return rebuild_wire::malformed();
    message.report.state = static_cast<SiteTurns::State>(state);
    return message;
  }

  bool is_question = false;
  uint64_t round = 0;
  SiteTurns::Report report;
};

}  // namespace capstan
