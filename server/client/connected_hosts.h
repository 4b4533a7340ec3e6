// The hosts that have open connections to one of the node's ports. Any thread may use it.
#pragma once

#include <mutex>
#include <set>
#include <string>
#include <string_view>

namespace capstan {

class ConnectedHosts {
 public:
  // Lists one connection while it exists.
  class Entry {
   public:
    Entry(ConnectedHosts& owner, std::string_view host) : owner_(owner) {
      const std::lock_guard lock(owner_.mutex_);
      position_ = owner_.hosts_.emplace(host);
    }
    ~Entry() {
      const std::lock_guard lock(owner_.mutex_);
      owner_.hosts_.erase(position_);
    }
    Entry(const Entry&) = delete;
    Entry& operator=(const Entry&) = delete;

   private:
    ConnectedHosts& owner_;
    std::multiset<std::string, std::less<>>::iterator position_;
  };

  bool contains(std::string_view host) const {
    const std::lock_guard lock(mutex_);
    return hosts_.contains(host);
  }

 private:
  mutable std::mutex mutex_;
  std::multiset<std::string, std::less<>> hosts_;
};

}  // namespace capstan
