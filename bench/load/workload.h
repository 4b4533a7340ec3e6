// What the load generator sends: which command on which key with which value, and how much of it in all.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/random.h"

namespace capstan::bench {

enum class Operation { kSet, kGet, kIncr, kMixed, kHset, kLpush };

// One kind of request in a mix.
struct Request {
  // Commands that are separated by semicolons, and count as one. The word <value> is a value, and <serial> is a number
  // that rises with each request. A word that ends with <key> gets a key of its own in that place. One that ends with
  // <caller> gets a name that no other request in flight has, as STRONG ID requires.
  std::string text;
  uint32_t weight = 1;
};

// Splits text into commands at semicolons, and those into words at spaces. Leaves out empty commands.
std::vector<std::vector<std::string_view>> split_commands(std::string_view text);

inline constexpr size_t kKeyDigits = 12;

struct WorkloadOptions {
  Operation operation = Operation::kSet;
  bool sequential = false;  // every key once, in order, instead of random ones
  bool zipfian = false;     // random keys are skewed as in YCSB
  uint64_t keys = 100'000;
  size_t value_bytes = 64;
  uint32_t get_percent = 50;  // of a mixed workload; the rest are SETs
  std::string key_prefix = "key:";
  std::vector<Request> requests{};  // replace `operation` unless there are none
  bool rotate = false;  // each connection takes the requests in turn, `weight` times each, instead of drawing them
  uint64_t first_serial = 1'000'000'000'000'000'000;     // must have 19 digits
  uint32_t compressible_percent = 0;                     // this share of each value repeats one character
  std::shared_ptr<const std::vector<uint32_t>> order{};  // of a sequential workload's keys; nullptr: by number
};

// The numbers of the keys, sorted by their hash slots.
std::vector<uint32_t> keys_by_slot(std::string_view key_prefix, uint32_t keys);

// Draws rank k of 0 … count - 1 with a probability proportional to (k + 1)^-0.99, by rejection-inversion sampling.
class Zipfian {
 public:
  explicit Zipfian(uint64_t count);
  uint64_t draw(Random& random) const;

 private:
  double low_, high_;  // the integral of the density, at both ends
};

// Appends commands to output buffers. One per thread; shares nothing.
class CommandWriter {
 public:
  CommandWriter(const WorkloadOptions& options, uint64_t seed);

  struct Position {
    uint64_t in_run = 0;         // also the key, where keys are taken in order
    uint64_t in_connection = 0;  // the place in the rotation
    uint64_t caller = 0;         // unique among this writer's requests in flight
  };
  struct Shape {
    uint32_t replies = 0;
    bool has_exec = false;
  };

  // Appends one request.
  Shape append(const Position& position, std::string& out);

 private:
  enum class Field { kKey, kValue, kCaller, kSerial };
  // A request whose fields are overwritten after copying.
  struct Template {
    std::string text;
    std::vector<std::pair<Field, size_t>> fields;  // with their offsets
    Shape shape;
    uint64_t weights_end = 0;  // the sum of the weights up to and including this one
  };
  static constexpr size_t kSerialDigits = 19;
  static constexpr size_t kNoise = size_t{1} << 20;

  Template make_template(std::string_view request) const;
  void append_word(std::string_view word, Template& made) const;
  const Template& next_template(uint64_t in_connection);
  uint64_t next_key(uint64_t index);
  void fill_value(char* at);

  WorkloadOptions options_;
  std::string caller_prefix_;
  Random random_;
  Zipfian zipfian_;
  std::string noise_;  // values are random windows of it, so that they do not compress into one another
  std::vector<Template> templates_;
};

// Hands out the commands of a run to all threads, until they are used up or stop() is called.
class Budget {
 public:
  explicit Budget(uint64_t commands = std::numeric_limits<uint64_t>::max()) : commands_(commands) {}

  struct Share {
    uint64_t first = 0;
    uint32_t count = 0;  // 0: the run is over
  };
  Share take(uint32_t wanted) {
    if (stopped_.load(std::memory_order_relaxed)) return {};
    uint64_t first = next_.fetch_add(wanted, std::memory_order_relaxed);
    if (first >= commands_) return {};
    return {first, static_cast<uint32_t>(std::min<uint64_t>(wanted, commands_ - first))};
  }
  bool is_over() const { return stopped_ || next_ >= commands_; }
  void stop() { stopped_.store(true, std::memory_order_relaxed); }

 private:
  const uint64_t commands_;
  std::atomic<uint64_t> next_{0};
  std::atomic<bool> stopped_{false};
};

}  // namespace capstan::bench
