// Determines which top-level members a command has to load, and how much of each.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "server/json/path.h"

namespace capstan::json {

// What a command does with the values that its path matches.
enum class Use : uint8_t {
  kOverwrite,  // replaces or removes them unread
  kNoMembers,  // reads or changes them, but never looks into an object
  kNames,      // also uses the names of an object's members
  kPrint,      // prints them as compact text
  kWhole,
};

// Each includes the earlier ones.
enum class Need : uint8_t { kNothing, kExistence, kText, kValue };

// It views the names of its paths.
struct Reach {
  struct Named {
    std::string_view name;
    Need need;
  };

  Reach() = default;
  Reach(const Path& path, Use use) { add(path, use); }
  void add(const Path& path, Use use);
  // Leaves each name once, with its highest need. If all members are needed, it leaves none and raises `all` instead.
  void simplify();

  Need root = Need::kNothing;
  Need all = Need::kNothing;
  std::vector<Named> members;

 private:
  void add_query(std::span<const Segment> segments, Use use);
};

}  // namespace capstan::json
