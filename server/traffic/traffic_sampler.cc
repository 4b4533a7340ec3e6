#include "server/traffic/traffic_sampler.h"

#include <bit>

#include "base/hash.h"
#include "server/table/key_positions.h"
#include "server/table/router.h"

namespace capstan {
namespace {

constexpr size_t kMaxDetailBytes = 48;

// Whether the command uses keys that it does not name, in any slot. A step of SCAN stays in one shard.
bool may_use_any_slot(const CommandSpec& spec, SampledRequest::Words words) {
  if (spec.scope == Scope::kEveryShard) return spec.join != Join::kCursor;
  if (!spec.is(kReadsPatterns)) return false;
  static const Router shard_per_slot(SlotTable::even(kSlots));
  return !shard_per_slot.only_shard(spec, words);
}

}  // namespace

SampledRequest SampledRequest::of_command(const CommandSpec& spec, Words words) {
  RequestKind kind = spec.scope == Scope::kSplit ? RequestKind::kDivisibleCommand : RequestKind::kAtomicCommand;
  if (spec.scope == Scope::kEveryShard) kind = RequestKind::kKeyspaceCommand;
  SampledRequest request({kind, command_full_name(spec)});
  request.add_keys(spec, words);
  return request;
}

// A script without keys starts on shard 0.
SampledRequest SampledRequest::of_script(const CommandSpec& spec, Words words, std::string_view name) {
  constexpr size_t kShownDigits = 8;
  const std::string_view shown = name.substr(0, spec.is(kNamesFunction) ? kMaxDetailBytes : kShownDigits);
  SampledRequest request({RequestKind::kScript, std::string(spec.name), std::string(shown)});
  for_each_key(spec, words, [&](size_t key) { request.declared_.insert(hash64(words[key])); });
  if (request.add_keys(spec, words)) return request;
  request.name_.kind = RequestKind::kScriptWithoutKeys;
  request.span_.add(0);
  return request;
}

SampledRequest SampledRequest::of_transaction() { return SampledRequest({RequestKind::kTransaction, "multi"}); }

void SampledRequest::add_queued(const CommandSpec& spec, Words words) {
  if (spec.scope == Scope::kConnection) return;
  if (!add_keys(spec, words)) span_.add(0);
  std::string& names = name_.detail;
  const std::string name = command_full_name(spec);
  if (names.size() < kMaxDetailBytes && (' ' + names + ' ').find(' ' + name + ' ') == std::string::npos)
    names += (names.empty() ? "" : " ") + name;
}

void SampledRequest::add_script_call(const CommandSpec& spec, Words words) {
  if (spec.scope == Scope::kConnection) return;
  if (spec.scope == Scope::kEveryShard || may_use_any_slot(spec, words)) span_ = {0, kSlots - 1};
  for_each_key(spec, words, [&](size_t key) {
    if (declared_.contains(hash64(words[key]))) return;
    span_.add(slot_of(words[key]));
    undeclared_keys_.add(words[key]);
  });
}

bool SampledRequest::add_keys(const CommandSpec& spec, Words words) {
  if (may_use_any_slot(spec, words)) span_ = {0, kSlots - 1};
  bool has_keys = false;
  for_each_key(spec, words, [&](size_t key) {
    add_key(words[key]);
    has_keys = true;
  });
  return has_keys;
}

void SampledRequest::add_key(std::string_view key) {
  if (keys_.empty()) name_.family = key_family(key);
  span_.add(slot_of(key));
  keys_.add(key);
}

// Most commands have one slot, and need no patterns.
void TrafficSampler::add_command(const CommandSpec& spec, Words words) {
  if (spec.scope == Scope::kConnection || spec.is(kInvokesScript) || (spec.flags & (kAdmin | kChangeFeed)) != 0) return;
  if (count_uses(spec, words).has_several() || may_use_any_slot(spec, words))
    return add_request(SampledRequest::of_command(spec, words));
  ++sample_.requests;
}

void TrafficSampler::count_keys(const CommandSpec& spec, Words words) {
  if (spec.scope != Scope::kConnection && !spec.is(kInvokesScript)) count_uses(spec, words);
}

// A slot's example is replaced whenever its count has doubled, so it is most likely the slot's busiest key.
SlotSpan TrafficSampler::count_uses(const CommandSpec& spec, Words words) {
  constexpr uint64_t kUsesForExample = 16;
  SlotSpan span;
  for_each_key(spec, words, [&](size_t key) {
    const Slot slot = slot_of(words[key]);
    span.add(slot);
    const uint64_t uses = ++sample_.key_uses[slot];
    if (uses >= kUsesForExample && std::has_single_bit(uses))
      sample_.examples[slot] = words[key].substr(0, TrafficSample::kMaxExampleBytes);
  });
  return span;
}

void TrafficSampler::add_request(const SampledRequest& request) {
  ++sample_.requests;
  if (!request.span_.has_several()) return;
  RequestGroup& group = sample_.group(request.name_);
  ++group.requests;
  group.spans.add(request.span_, static_cast<uint32_t>(random_.next()));
  group.keys.merge(request.keys_);
  group.undeclared_keys.merge(request.undeclared_keys_);
}

TrafficSample TrafficSampler::sample(int64_t now_ms) const {
  constexpr size_t kReportedExamples = 32;
  TrafficSample copy = sample_;
  copy.observed = copy.requests;
  copy.trim_examples(kReportedExamples);
  copy.scale_to_minute(now_ms - started_ms_);
  return copy;
}

}  // namespace capstan
