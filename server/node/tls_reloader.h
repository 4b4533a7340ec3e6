// Reads a running node's TLS files again: on SIGHUP, and under tls-auto-reload-interval when they have changed.
// Unusable files leave the old ones in effect. Belongs to worker 0.
#pragma once

#include <cstdint>
#include <string>

namespace capstan {

class Node;

class TlsReloader {
 public:
  explicit TlsReloader(Node& node) : node_(node) {}

  void reload();
  // About ten times a second.
  void tick(int64_t now_ms);

 private:
  void try_files();

  Node& node_;
  int64_t checked_ms_ = 0;
  std::string logged_error_;  // so that each attempt does not repeat it
};

}  // namespace capstan
