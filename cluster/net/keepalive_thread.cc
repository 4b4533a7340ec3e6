#include "cluster/net/keepalive_thread.h"

#include "cluster/net/link.h"

namespace capstan::cluster {

KeepaliveThread::KeepaliveThread(int64_t interval_ms, std::function<bool()> computing)
    : computing_(std::move(computing)), thread_([this, interval_ms] { run(interval_ms); }) {}

KeepaliveThread::~KeepaliveThread() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  thread_.join();
}

void KeepaliveThread::add(Link& link) {
  const std::lock_guard lock(mutex_);
  links_.push_back(&link);
}

void KeepaliveThread::remove(Link& link) {
  const std::lock_guard lock(mutex_);
  std::erase(links_, &link);
}

void KeepaliveThread::run(int64_t interval_ms) {
  std::unique_lock lock(mutex_);
  while (!wake_.wait_for(lock, std::chrono::milliseconds(interval_ms), [this] { return stopping_; })) {
    const bool computing = computing_ && computing_();
    for (Link* const link : links_) link->keep_alive(computing);
  }
}

}  // namespace capstan::cluster
