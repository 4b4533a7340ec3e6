// The last step of a node with an outdated directory. It may have acknowledged weak writes before it met a peer that
// knew better, so it stops serving clients and waits until other replicas hold those. Then it rejoins as a new member
// (process/rejoin.h). Belongs to worker 0.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

namespace capstan {

class Node;

class WriteHandover {
 public:
  WriteHandover(Node& node, std::string reason);
  void tick();

 private:
  void counted(uint64_t records);

  Node& node_;
  const std::string reason_;
  bool busy_ = true;                   // the workers have not all answered
  std::atomic<uint64_t> counting_{0};  // they add the records that only this node holds
  uint64_t fewest_ = UINT64_MAX;
  int64_t give_up_ms_ = 0;
};

}  // namespace capstan
