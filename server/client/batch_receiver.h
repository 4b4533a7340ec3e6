// Handles the batches that a worker gets from the other workers. It reads ahead in each, and prefetches the keys of its
// commands together. Belongs to the worker.
#pragma once

#include "server/client/command_prefetcher.h"
#include "server/execution/batch.h"

namespace capstan {

class ClientHost;

class BatchReceiver {
 public:
  explicit BatchReceiver(ClientHost& host) : host_(host) {}

  void receive(Batch& batch);

 private:
  ClientHost& host_;
  CommandPrefetcher prefetcher_;
};

}  // namespace capstan
