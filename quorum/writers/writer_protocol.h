// What the replicas of a shard tell each other about writers' logs, and the two interfaces through which the state
// machines of that protocol (log_exchange.h, writer_retirement.h) reach the network and the stored records.
#pragma once

#include <cstdint>
#include <string_view>

#include "quorum/model/clock.h"

namespace capstan {

// Consecutive records of one log that go in one message. An empty range, with `last` below `first`, only asks the
// receiver to say what it holds.
struct RecordRange {
  LogId log;
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t bytes = 0;
};

// Whether a message of records ends the answer to a request, and whether the answer left records out. The numbers are
// sent.
enum class Asked : uint8_t { kNo = 0, kYes = 1, kMore = 2 };

// What a replica holds. It is also the request for what the replica lacks.
struct Holdings {
  LogId writer;          // the log that the sender writes; LogId{}: none
  bool got = false;      // the previous answer has arrived, so the next may be sent
  bool at_once = false;  // include recent records, which may still be on their way
  Clock clock;           // without the writers that both nodes know to be retired
  // The index in log R of the latest retirement that the sender has applied.
  uint64_t known_retirement = 0;
};

// The leader asks a replica to take nothing of a log beyond `end`.
struct EndQuestion {
  uint64_t round = 0;
  uint64_t before = 0;  // the round that all have answered; 0: none yet
  Dot end;
};

struct EndAnswer {
  uint64_t round = 0;
  Dot held;
  bool still = false;  // it has held exactly that much, and kept its promise, since the round before
};

// Messages to a node that is not connected are dropped.
class WriterTransport {
 public:
  virtual ~WriterTransport() = default;
  virtual bool connected(std::string_view node) const = 0;
  virtual void send(std::string_view node, const RecordRange& records, Asked asked) = 0;
  virtual void send(std::string_view node, const Holdings& holdings) = 0;
  virtual void send(std::string_view node, const EndQuestion& question) = 0;
  virtual void send(std::string_view node, const EndAnswer& answer) = 0;
  // Up to that clock, only this node's state has what the other lacks.
  virtual void send_cut(std::string_view node, const Clock& cut) = 0;
};

// The writers' records on this replica.
class HeldRecords {
 public:
  virtual ~HeldRecords() = default;
  // The log that this node writes; LogId{}: none.
  virtual LogId own_log() const = 0;
  virtual const Clock& held() const = 0;
  virtual const Clock& applied() const = 0;
  // The last record of the log that is no longer retained.
  virtual uint64_t base(LogId log) const = 0;
  // As many of the records from `first` to `last` as fit into max_bytes, and at least one.
  virtual RecordRange range(const Dot& first, uint64_t last, uint64_t max_bytes) const = 0;
  // The approximate size of the retained records after this one.
  virtual uint64_t bytes_above(const Dot& dot) const = 0;
  // What the records that cannot be joined yet wait for.
  virtual Clock missing_causes() const = 0;
};

}  // namespace capstan
