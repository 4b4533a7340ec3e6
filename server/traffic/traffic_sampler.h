// Builds the TrafficSample of one worker. It exists only while somebody waits for a sample.
//
// Commands and transactions count at the worker of their client. A script counts where it runs, because only that
// worker sees its undeclared keys.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <span>

#include "base/random.h"
#include "server/table/command.h"
#include "server/traffic/traffic_sample.h"

namespace capstan {

// Collects the keys of one request. It follows Router in choosing the slots.
class SampledRequest {
 public:
  using Words = std::span<const std::string_view>;

  // Precondition, here and below: the arity fits.
  static SampledRequest of_command(const CommandSpec& spec, Words words);
  // `name` is the SHA-1 of a script, or the name of a function.
  static SampledRequest of_script(const CommandSpec& spec, Words words, std::string_view name);
  static SampledRequest of_transaction();

  void add_queued(const CommandSpec& spec, Words words);
  void add_watched(std::string_view key) { add_key(key); }
  void add_script_call(const CommandSpec& spec, Words words);

 private:
  friend class TrafficSampler;

  explicit SampledRequest(GroupName name) : name_(std::move(name)) {}

  // Returns whether the command has keys.
  bool add_keys(const CommandSpec& spec, Words words);
  void add_key(std::string_view key);

  GroupName name_;
  SlotSpan span_;
  KeyPatterns keys_;
  KeyPatterns undeclared_keys_;
  absl::flat_hash_set<uint64_t> declared_;  // hashes of a script's keys
};

class TrafficSampler {
 public:
  using Words = SampledRequest::Words;

  TrafficSampler(uint64_t seed, int64_t now_ms) : random_(seed), started_ms_(now_ms) {}

  // A command outside of transactions and scripts. It ignores those that invoke a script.
  void add_command(const CommandSpec& spec, Words words);
  // For other requests, call count_keys() for each of their commands, and then add_request().
  void count_keys(const CommandSpec& spec, Words words);
  void add_request(const SampledRequest& request);

  // Since the start, with rates per minute.
  TrafficSample sample(int64_t now_ms) const;

 private:
  SlotSpan count_uses(const CommandSpec& spec, Words words);

  Random random_;
  const int64_t started_ms_;
  TrafficSample sample_;
};

}  // namespace capstan
