#include "server/table/expired_removal.h"

#include <absl/cleanup/cleanup.h>

#include "base/mutant.h"
#include "server/table/call.h"

namespace capstan {
namespace {

enum class ExpiredPart : uint8_t { kNothing, kFields, kKey };

ExpiredPart expired_part(Evaluation& evaluation, const KeyRef& key) try {
  const LoadedKey& loaded = evaluation.view().load(key);
  if (loaded.hidden) return loaded.fields_expired ? ExpiredPart::kFields : ExpiredPart::kKey;
  const bool has_expired_fields = loaded.exists && has_passed(loaded.first_deadline_ms, evaluation.now_ms());
  return has_expired_fields ? ExpiredPart::kFields : ExpiredPart::kNothing;
} catch (const lmdb_store::DamagedData&) {
  evaluation.view().invalidate();
  return ExpiredPart::kNothing;  // the command meets the damage itself
}

// Runs the command in one step, without a reply, notifications or statistics.
void run_silently(const CommandSpec& spec, Call call) {
  Evaluation& evaluation = call.eval();
  const absl::Cleanup restore = [&, classes = evaluation.notifier().classes(), expired = evaluation.expired()] {
    evaluation.notifier().set_classes(classes);
    evaluation.expired() = expired;
    evaluation.conflicts().reset();
  };
  evaluation.notifier().set_classes(0);
  resp::OutputBuffer reply;
  resp::Writer writer(reply, call.reply().protocol(), 1);  // the limit drops long values
  call.writer = &writer;
  call.state = call.nested_state = nullptr;
  call.bulk_threshold = 0;
  spec.run(call);
}

uint64_t stored_fields(Evaluation& evaluation, const KeyRef& key) {
  return evaluation.view().load(key).exists ? evaluation.view().element_count() : 0;
}

// The background expiry will not find what this removes, so this reports it as expired.
void remove_expired_data(const CommandSpec& spec, Call& call, const KeyRef& key, ExpiredPart part) {
  Evaluation& evaluation = call.eval();
  const absl::Cleanup restore = [&, lookups = evaluation.lookups().take(),
                                 at_once = evaluation.rows().reads_at_once()] {
    evaluation.show_expired(std::nullopt);
    evaluation.lookups().restore(lookups);
    evaluation.rows().read_at_once(at_once);
  };
  evaluation.rows().read_at_once(true);
  const LoadedKey& loaded = evaluation.view().load(key);
  if (!loaded.exists && !loaded.hidden) return;  // the first run has removed the key
  evaluation.show_expired(part == ExpiredPart::kKey ? Hlc::at_ms(loaded.expire_at_ms) : evaluation.timestamp());
  const uint64_t fields = part == ExpiredPart::kFields ? stored_fields(evaluation, key) : 0;
  run_silently(spec, call);
  const bool is_gone = !evaluation.view().load(key).exists;
  if (part == ExpiredPart::kKey && is_gone) {
    ++evaluation.expired().keys;
    evaluation.notifier().notify(EventClass::kExpired, "expired", key);
  } else if (part == ExpiredPart::kFields && stored_fields(evaluation, key) < fields) {
    evaluation.expired().fields += fields - stored_fields(evaluation, key);
    evaluation.notifier().notify(EventClass::kHash, "hexpired", key);
    if (is_gone) evaluation.notifier().notify(EventClass::kGeneric, "del", key);
  }
}

}  // namespace

Outcome run_weak_removal(const CommandSpec& spec, Call& call) {
  const KeyRef key = call.key(1);
  const ExpiredPart part = expired_part(call.eval(), key);
  const size_t reply_start = call.reply().position();
  const Outcome outcome = spec.run(call);
  if (part == ExpiredPart::kNothing || outcome != Outcome::kDone) return outcome;
  const bool has_failed =
      call.reply().out().view().substr(reply_start).starts_with('-') || call.eval().conflicts().refused();
  if (!has_failed && !is_mutant(ExpiredRemovalMutant::kRemovesNothing)) remove_expired_data(spec, call, key, part);
  return outcome;
}

}  // namespace capstan
