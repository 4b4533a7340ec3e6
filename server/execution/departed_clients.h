// Ends the requests of clients that have closed their connections. Belongs to the worker.
#pragma once

#include "server/execution/admission.h"
#include "server/execution/blocking/blocking_queue.h"
#include "server/execution/request_grouper.h"

namespace capstan {

class DepartedClients {
 public:
  // The references outlive the object.
  DepartedClients(ShardSet& shards, RequestGrouper& grouper, ClientQueues& queues, const Timeouts& timeouts,
                  TaskReplies& replies, Forwarder& forwarder, const Admission& admission, BlockingQueue& blocking)
      : shards_(shards),
        grouper_(grouper),
        queues_(queues),
        timeouts_(timeouts),
        replies_(replies),
        forwarder_(forwarder),
        admission_(admission),
        blocking_(blocking) {}

  // A local client has closed its connection, at least for sending. Its blocking command ends, and its commands no
  // longer wait for a leader: the client may have timed out and sent them again. Not to be called from a ReplySink.
  void note_departure(uint64_t client);
  // The same for a client that DepartureWatch has found: its queued commands fail, unless they have begun.
  void abandon(uint64_t client);

  // Whether the task fails instead of starting, or of waiting any longer for a leader.
  bool leaves_with_client(const Task& task) const { return task.client_departed && is_abandoned_or_stalled(task); }
  // A blocking command that has waited for its turn must not take an element for a client that has gone meanwhile.
  bool has_left_while_waiting(const Task& task) const { return task.client_departed && has_waited_to_block(task); }

 private:
  bool is_abandoned_or_stalled(const Task& task) const;
  bool has_waited_to_block(const Task& task) const;

  ShardSet& shards_;
  RequestGrouper& grouper_;
  ClientQueues& queues_;
  const Timeouts& timeouts_;
  TaskReplies& replies_;
  Forwarder& forwarder_;
  const Admission& admission_;
  BlockingQueue& blocking_;
};

}  // namespace capstan
