// Rules that a test can switch off, to show that the tests would notice (model_test.cc). Only the library's test
// variant (capstan-quorum-testing) has the switch; elsewhere every question is a constant "no" and compiles to nothing.
#pragma once

namespace capstan {

enum class Mutant {
  kNone,
  kNoNetEffect,              // a record lists every command's mutations instead of their net effect
  kAppliedBeforeContext,     // a record is applied before its context (rule 1)
  kLateTtl,                  // a TTL that had passed before a version was stamped expires the key
  kReplayAmendmentTwice,     // while replaying, amendments that a version already has are added again
  kRemoveIgnoresContext,     // a remove takes what it has not seen
  kPutKeepsCovered,          // a put leaves the versions that it has seen
  kPutDropsConcurrent,       // a put takes the versions that it has not seen
  kContributionOfAgreed,     // R's additions count as a contribution besides changing the value
  kOlderAdditiveCounts,      // an additive version older than the plain winner is added to it
  kDigestWithoutAmendments,  // a key's digest forgets its versions' amendments
  kOverAsContext,            // put … over removes what the context covers
  // Conflict resolution (conflict_model_test.cc).
  kStrongReadKeepsLosers,       // a STRONG read does not fix the winner
  kStrongReadLeavesSumUnbound,  // a STRONG read does not bind the parts of a sum
  kCounterAddsToWeakSet,        // a new counter is added to a concurrent weak SET
  kSetKeepsConcurrentTtl,       // a SET clears only the TTL that it has seen
  kHyperLogLogsCompete,         // concurrent HyperLogLogs are ordinary siblings
  kWeakPfaddReplacesAll,        // a weak PFADD replaces the version that STRONG changes in place
  kBitmapsCompete,              // concurrently created bitmaps do not merge
  kLastBitPatchWins,            // only one log's SETBITs count
  kLastArrivedDeadline,         // an amendment sets the deadline whatever its timestamp
  kLatestDeadlineWins,          // a field expires with its last sibling, whichever value it shows
  kLateDeadline,                // a deadline also expires a counter that was created after it
  kExpiredVersionCompetes,      // a version that had expired is merged with one that was written after that
  kBoundVersionIsOutlived,      // a part of a sum that a STRONG read has returned may expire alone
  kAmendedStringIsOutlived,     // an expired SET takes the weak increments that were added to it along
  kFixDropsDeadline,            // a STRONG read that fixes the winner may change the deadline
  // JSON documents and Bloom filters (document_model_test.cc).
  kJsonSumLosesItsType,    // a float sum is printed as INCRBYFLOAT prints it
  kJsonPositionsConflict,  // the positions of members follow the key's policy
  kBloomBlocksCompete,     // concurrent versions of a block are ordinary siblings
  // Rules that belong to those who use the library; the tests' world stands in for them.
  kSingleKeyRepair,      // the joined answer of an R-read is stored
  kReuseWriterIdentity,  // a writer that lost its tail goes on under its identity
  kNoTtlRepeat,          // a put into a key that has a TTL does not put the TTL again
  kRebuildAtMaximum,     // a rebuilt replica takes the maximum of the pieces' clocks as applied
  kRebuildFromMinimum,   // its journal begins at their minimum, above settled
  kRebuildAnySource,     // it rebuilds from one that lacks what it has cut itself
  kServeWhileRebuilding,
  kFlushWithoutSync,      // a flushed state covers what the journal may lose
  kCutAboveSettled,       // records are cut that no majority need have
  kClaimRebuilt,          // what it has through pieces alone counts as held
  kHintWithoutContext,    // a hint counts though its holder lacks its causes
  kNoGate,                // a follower takes a record of R without its context
  kReadUnsettled,         // a STRONG read of keys that unsettled records touched carries no record
  kNewLeaderSettlesHeld,  // a leader's first record settles what it holds, applied or not
  kRetireHomesOnly        // a writer is retired though a hint has more of it
};

#ifdef CAPSTAN_TESTING
bool mutant(Mutant which);
void set_mutant(Mutant which);
#else
constexpr bool mutant(Mutant) { return false; }
#endif

}  // namespace capstan
