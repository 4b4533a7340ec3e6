// A list of dots that takes one pointer while it is empty. Nearly every ElementEffect has two empty ones, and a large
// write has millions of effects.
#pragma once

#include <initializer_list>
#include <memory>
#include <utility>
#include <vector>

#include "quorum/model/clock.h"

namespace capstan {

class DotList {
 public:
  DotList() = default;
  DotList(std::vector<Dot> dots) {
    if (!dots.empty()) edit() = std::move(dots);
  }
  DotList(std::initializer_list<Dot> dots) : DotList(std::vector<Dot>(dots)) {}
  DotList(const DotList& other) : dots_(other.dots_ ? other.copy() : nullptr) {}
  DotList(DotList&&) = default;
  DotList& operator=(const DotList& other) { return *this = DotList(other); }
  DotList& operator=(DotList&&) = default;

  const std::vector<Dot>& all() const { return dots_ ? *dots_ : kNone; }
  operator const std::vector<Dot>&() const { return all(); }
  auto begin() const { return all().begin(); }
  auto end() const { return all().end(); }
  bool empty() const { return !dots_ || dots_->empty(); }
  bool operator==(const DotList& other) const { return all() == other.all(); }

  std::vector<Dot>& edit() {
    if (!dots_) dots_.reset(new std::vector<Dot>());
    return *dots_;
  }
  void push_back(const Dot& dot) { edit().push_back(dot); }
  void clear() { dots_.reset(); }
  // Returns whether the list had the dot.
  bool erase(const Dot& dot) { return dots_ && std::erase(*dots_, dot) != 0; }

 private:
  // Copying and freeing are not inlined, so that they cost an empty list only one test.
  struct Delete {
    [[gnu::noinline]] void operator()(std::vector<Dot>* dots) const { delete dots; }
  };
  [[gnu::noinline]] std::vector<Dot>* copy() const { return new std::vector<Dot>(*dots_); }

  static inline const std::vector<Dot> kNone;

  std::unique_ptr<std::vector<Dot>, Delete> dots_;
};

}  // namespace capstan
