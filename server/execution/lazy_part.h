// A part of an object that is allocated at its first change. Until then it reads as a default T, without a branch.
#pragma once

#include <memory>

namespace capstan {

template <typename T>
class LazyPart {
 public:
  const T* operator->() const { return part_.get(); }
  T& edit() {
    if (part_.get() == &unused_) part_.reset(new T());
    return *part_;
  }

 private:
  struct Deleter {
    void operator()(T* part) const {
      if (part != &unused_) delete part;
    }
  };

  static inline T unused_;  // shared by all threads, and never changed
  std::unique_ptr<T, Deleter> part_{&unused_};
};

}  // namespace capstan
