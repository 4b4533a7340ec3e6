// The command table's rows, by family. Each function is defined beside the commands of its family. Only the table
// includes this header, so a new family recompiles little.
#pragma once

#include <span>

#include "server/table/command.h"

namespace capstan {

std::span<const CommandSpec> string_commands();     // strings as a whole
std::span<const CommandSpec> substring_commands();  // parts of strings
std::span<const CommandSpec> increment_commands();  // strings that are numbers
std::span<const CommandSpec> bounded_increment_commands();
std::span<const CommandSpec> comparison_commands();
std::span<const CommandSpec> versioned_commands();  // strings with their versions
std::span<const CommandSpec> bitmap_commands();
std::span<const CommandSpec> bitfield_commands();
std::span<const CommandSpec> hyperloglog_commands();
std::span<const CommandSpec> set_commands();
std::span<const CommandSpec> list_commands();              // lists as a whole
std::span<const CommandSpec> list_end_commands();          // pushing, popping, moving
std::span<const CommandSpec> sorted_set_commands();        // members and their scores
std::span<const CommandSpec> sorted_set_range_commands();  // by rank, score or member
std::span<const CommandSpec> sorted_set_move_commands();   // out of sorted sets
std::span<const CommandSpec> sorted_set_combination_commands();
std::span<const CommandSpec> hash_commands();
std::span<const CommandSpec> field_expiry_commands();
std::span<const CommandSpec> stream_commands();
std::span<const CommandSpec> stream_read_commands();
std::span<const CommandSpec> stream_group_commands();
std::span<const CommandSpec> stream_claim_commands();
std::span<const CommandSpec> stream_info_commands();
std::span<const CommandSpec> stream_delete_commands();
std::span<const CommandSpec> stream_idempotency_commands();
std::span<const CommandSpec> stream_import_commands();
std::span<const CommandSpec> sort_commands();
std::span<const CommandSpec> dump_commands();
std::span<const CommandSpec> migrate_commands();
std::span<const CommandSpec> sync_commands();
std::span<const CommandSpec> sibling_commands();
std::span<const CommandSpec> blocking_commands();    // what waits for elements
std::span<const CommandSpec> key_commands();         // keys by name
std::span<const CommandSpec> expiry_commands();      // their TTLs
std::span<const CommandSpec> object_commands();      // OBJECT
std::span<const CommandSpec> keyspace_commands();    // databases as a whole: SCAN, DBSIZE, FLUSHALL, …
std::span<const CommandSpec> geo_commands();         // places
std::span<const CommandSpec> geo_search_commands();  // what is near them
std::span<const CommandSpec> transaction_commands();
std::span<const CommandSpec> script_commands();
std::span<const CommandSpec> function_commands();
std::span<const CommandSpec> change_feed_commands();
std::span<const CommandSpec> connection_commands();
std::span<const CommandSpec> acl_commands();
std::span<const CommandSpec> client_commands();   // CLIENT
std::span<const CommandSpec> command_commands();  // COMMAND
std::span<const CommandSpec> config_commands();   // CONFIG
std::span<const CommandSpec> info_commands();     // INFO
std::span<const CommandSpec> saving_commands();   // SAVE, …
std::span<const CommandSpec> waiting_commands();  // WAIT, …
std::span<const CommandSpec> json_commands();
std::span<const CommandSpec> bloom_commands();
std::span<const CommandSpec> slowlog_commands();
std::span<const CommandSpec> latency_commands();
std::span<const CommandSpec> memory_commands();
std::span<const CommandSpec> debug_commands();
std::span<const CommandSpec> server_commands();
std::span<const CommandSpec> pubsub_commands();
std::span<const CommandSpec> sentinel_commands();
std::span<const CommandSpec> consistency_commands();
std::span<const CommandSpec> cluster_commands();  // CLUSTER
std::span<const CommandSpec> capstan_commands();  // CAPSTAN

}  // namespace capstan
