// The interface for code that follows the changes of a shard. See RecordObservers.
#pragma once

#include "quorum/model/record.h"

namespace capstan {

// The views of a record end with the call, which must not run commands or add observers.
class RecordObserver {
 public:
  // While this is false, the shard may drop the observer. It has to be added again when it wants records.
  virtual bool wants_records() const = 0;
  // This node is about to hand a new record to its log, which may still refuse it. From then on the leader's STRONG
  // commands see its effects. `by_write` is false if a read has expired a key or resolved a conflict.
  virtual void on_proposal(const Record& /*record*/, bool /*by_write*/) {}
  // A record of any log has changed the keyspace. State transfers and repairs make no records.
  virtual void on_applied(const Record& record) = 0;

 protected:
  ~RecordObserver() = default;
};

}  // namespace capstan
