// Calls Link::keep_alive() at a fixed interval, however long the event loop is busy. Peers can therefore tell a node
// that runs a long command from a frozen one.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

namespace capstan::cluster {

class Link;

class KeepaliveThread {
 public:
  // `computing` is called on the thread, once per interval. It may be empty.
  KeepaliveThread(int64_t interval_ms, std::function<bool()> computing);
  ~KeepaliveThread();

  // The link must live until remove() has returned or this object is destroyed.
  void add(Link& link);
  void remove(Link& link);

 private:
  void run(int64_t interval_ms);

  const std::function<bool()> computing_;
  std::mutex mutex_;
  std::condition_variable wake_;
  std::vector<Link*> links_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace capstan::cluster
