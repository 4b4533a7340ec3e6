// Short programs for an Actor, each of which checks promises of the manual on keys of its own. They run beside each
// other under faults, splits and merges. A round whose requests fail checks nothing.
#pragma once

#include "simulation/connections/actor.h"

namespace capstan::scenarios {

// --- expiry
void keys_expire_on_time(Actor& actor);
void keys_expire_during_a_script(Actor& actor);
void fields_expire_during_a_script(Actor& actor);

// --- consistency options
// W, R, AFTER, SESSION and MAXAGE, for a command on one or two shards, alone, in MULTI or in a script.
void options_show_a_weak_write(Actor& actor);
void session_shows_a_weak_write(Actor& actor);  // one of those options
void timeouts_end_requests(Actor& actor);
void waits_take_one_job(Actor& actor);
void retries_get_the_first_reply(Actor& actor);
void tracking_skips_own_writes(Actor& actor);

// --- pipelines
void a_write_shows_earlier_ones(Actor& actor);
void reads_follow_writes(Actor& actor);
// Mixed levels, messages, IDs and scans in one pipeline. Each actor needs a number below 16, which is its database.
void mixes_keep_the_released_orders(Actor& actor);
void mixes_keep_the_order_key(Actor& actor);

// --- commands across shards
void failed_sorts_keep_siblings(Actor& actor);
// These delete the keys of all others, so they run only beside each other.
void flushall_is_atomic(Actor& actor);
void flushall_follows_weak_writes(Actor& actor);

}  // namespace capstan::scenarios
