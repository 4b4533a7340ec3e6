// The command table's rows, by family. Each function is defined beside the commands of its family. Only the table
// includes this header, so a new family recompiles little.
#pragma once

#include "server/table/command.h"

namespace capstan {

CommandFamily string_commands();     // strings as a whole
CommandFamily substring_commands();  // parts of strings
CommandFamily increment_commands();  // strings that are numbers
CommandFamily bounded_increment_commands();
CommandFamily comparison_commands();
CommandFamily versioned_commands();  // strings with their versions
CommandFamily bitmap_commands();
CommandFamily bitfield_commands();
CommandFamily hyperloglog_commands();
CommandFamily set_commands();
CommandFamily list_commands();              // lists as a whole
CommandFamily list_end_commands();          // pushing, popping, moving
CommandFamily sorted_set_commands();        // members and their scores
CommandFamily sorted_set_range_commands();  // by rank, score or member
CommandFamily sorted_set_move_commands();   // out of sorted sets
CommandFamily sorted_set_combination_commands();
CommandFamily hash_commands();
CommandFamily field_expiry_commands();
CommandFamily stream_commands();
CommandFamily stream_read_commands();
CommandFamily stream_group_commands();
CommandFamily stream_claim_commands();
CommandFamily stream_info_commands();
CommandFamily stream_delete_commands();
CommandFamily stream_idempotency_commands();
CommandFamily stream_import_commands();
CommandFamily sort_commands();
CommandFamily dump_commands();
CommandFamily migrate_commands();
CommandFamily sync_commands();
CommandFamily sibling_commands();
CommandFamily blocking_commands();    // what waits for elements
CommandFamily key_commands();         // keys by name
CommandFamily expiry_commands();      // their TTLs
CommandFamily object_commands();      // OBJECT
CommandFamily keyspace_commands();    // databases as a whole: SCAN, DBSIZE, FLUSHALL, …
CommandFamily geo_commands();         // places
CommandFamily geo_search_commands();  // what is near them
CommandFamily transaction_commands();
CommandFamily script_commands();
CommandFamily function_commands();
CommandFamily change_feed_commands();
CommandFamily connection_commands();
CommandFamily acl_commands();
CommandFamily client_commands();   // CLIENT
CommandFamily command_commands();  // COMMAND
CommandFamily config_commands();   // CONFIG
CommandFamily info_commands();     // INFO
CommandFamily saving_commands();   // SAVE, …
CommandFamily waiting_commands();  // WAIT, …
CommandFamily json_read_commands();
CommandFamily json_write_commands();
CommandFamily json_update_commands();
CommandFamily json_debug_commands();
CommandFamily bloom_commands();
CommandFamily slowlog_commands();
CommandFamily latency_commands();
CommandFamily memory_commands();
CommandFamily debug_commands();
CommandFamily server_commands();
CommandFamily pubsub_commands();
CommandFamily sentinel_commands();
CommandFamily consistency_commands();
CommandFamily cluster_commands();  // CLUSTER
CommandFamily capstan_commands();  // CAPSTAN

}  // namespace capstan
