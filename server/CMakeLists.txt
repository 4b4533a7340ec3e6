# Every batch of the server includes call.h, which takes two seconds to parse.
set(server_headers ${THIRD_PARTY_HEADERS} [["server/table/call.h"]])
add_library(precompiled-for-server OBJECT ${CMAKE_BINARY_DIR}/empty.cc)
target_precompile_headers(precompiled-for-server PRIVATE ${server_headers})
# ccache takes the previous precompiled header for the input of the next one, and may then return a stale result.
set_target_properties(precompiled-for-server PROPERTIES CXX_COMPILER_LAUNCHER "${fast_memory}")

# With sanitizers, optimising takes more than half of the compile time. It pays only for the code that the simulations
# run, and with TSan for the code that serves clients. The other batches then join the unoptimised capstan-server-admin.
set(commands_target capstan-server)
set(clients_target capstan-server)
if(CAPSTAN_SANITIZE)
  set(commands_target capstan-server-admin)
endif()
if(CAPSTAN_SANITIZE MATCHES address)
  set(clients_target capstan-server-admin)
endif()

add_library(capstan-server)
add_library(capstan-server-admin OBJECT)
target_precompile_headers(capstan-server REUSE_FROM precompiled-for-server)
# A batch that includes shard.h spends 10 to 15 s on the templates in its headers, so each further one slows down a full
# build. But an edit recompiles a whole batch, so split one that takes over 25 s in build/debug.
capstan_batch(capstan-server shard shard/bulk shard/commands shard/eviction shard/quorums shard/replica
    shard/transactions shard/resharding)
capstan_batch(capstan-server execution execution/blocking execution/forwarding execution/reads execution/replies
    execution/resharding execution/transactions)
capstan_batch(${clients_target} client client/pipeline client/pubsub client/tracking)
capstan_batch(${clients_target} node/worker commands/connection)
capstan_batch(${commands_target} http)
capstan_batch(capstan-server-admin node node/membership node/sentinel startup)
capstan_batch(capstan-server-admin admin/health admin/manual)
capstan_batch(capstan-server-admin admin commands/admin commands/admin/cluster)
capstan_batch(capstan-server replication replication/history replication/raft replication/transfer replication/writers
    feed)
capstan_batch(capstan-server eval memory)
capstan_batch(capstan-server table acl stats traffic)
capstan_batch(${commands_target} scripting scripting/lua)
capstan_batch(capstan-server commands/data/common commands/data/strings)
capstan_mutable_sources(capstan-server client/pipeline/key_order.cc client/pipeline/order_rule.cc client/pipeline/pipeline.cc
    execution/forwarding/forwarder.cc execution/forwarding/lost_calls.cc execution/forwarding/receipt_writer.cc
    execution/reads/follower_reads.cc execution/reads/max_age.cc execution/reads/read_grants.cc
    execution/admission.cc execution/request_order.cc execution/session_tracker.cc table/expired_removal.cc
    execution/local_replica.cc execution/timeouts.cc replication/transfer/rebuild_driver.cc shard/eviction/renewal_guard.cc
    execution/request_grouper.cc execution/transactions/command_planner.cc execution/transactions/coordinator.cc
    execution/transactions/request_program.cc execution/transactions/transaction_attempt.cc
    execution/resharding/transfer_driver.cc execution/resharding/transfer_reporter.cc
    shard/quorums/home_replica.cc replication/group_member.cc replication/shared_record.cc replication/history/catch_up.cc
    shard/transactions/branch_records.cc shard/transactions/branch_table.cc shard/transactions/participant.cc)
capstan_batch(${commands_target} commands/data/bitmaps commands/data/bloom commands/data/geo commands/data/json)
capstan_batch(${commands_target} commands/data/hashes commands/data/lists commands/data/sets)
capstan_batch(${commands_target} commands/data/sorted_sets commands/data/dump)
capstan_batch(${commands_target} commands/data/streams commands/data/keys)
target_link_libraries(capstan-server PUBLIC capstan-formats
    PRIVATE ${LUA_CJSON} ${LUA_BITOP} PkgConfig::LUA absl::stacktrace absl::str_format absl::symbolize)
target_link_libraries(${commands_target} PRIVATE PkgConfig::LUA)

# Configuration, reports and administration are on no hot path, and compile faster with less optimisation.
# GCC refuses a header that was precompiled at another level.
target_compile_options(capstan-server-admin PRIVATE $<$<CONFIG:Release>:-O1>)
if(CAPSTAN_SANITIZE)
  target_compile_options(capstan-server-admin PRIVATE -O0)
  target_precompile_headers(capstan-server-admin PRIVATE ${server_headers})
  set_target_properties(capstan-server-admin PROPERTIES CXX_COMPILER_LAUNCHER "${fast_memory}")
  # Moves these objects to the end of the archive, so that the linker prefers optimised copies of inline functions.
  add_custom_command(TARGET capstan-server POST_BUILD COMMAND_EXPAND_LISTS VERBATIM
      COMMAND ${CMAKE_AR} m $<TARGET_FILE:capstan-server> "$<FILTER:$<TARGET_OBJECTS:capstan-server-admin>,INCLUDE,[.]o$>")
elseif(CMAKE_BUILD_TYPE STREQUAL Debug)
  target_precompile_headers(capstan-server-admin REUSE_FROM precompiled-for-server)
endif()
capstan_batch(capstan-server-admin config process)
include(http/sources.cmake)
target_sources(capstan-server PRIVATE $<TARGET_OBJECTS:capstan-server-admin>)

# Every command family uses the same names for its table. In a unity batch each file gets its own suffix.
set(per_file_names "#include \"server/table/call.h\"\n#define PASTE(a, b) a##b\n#define SUFFIXED(a, b) PASTE(a, b)\n")
foreach(name help kCommands kDefaults kFlags kGatherTips kSubcommands kTips)
  string(APPEND per_file_names "#define ${name} SUFFIXED(${name}_, UNITY_FILE)\n")
endforeach()
foreach(target capstan-server capstan-server-admin)
  set_target_properties(${target} PROPERTIES UNITY_BUILD_UNIQUE_ID UNITY_FILE
      UNITY_BUILD_CODE_BEFORE_INCLUDE "${per_file_names}")
  target_link_libraries(${target} PUBLIC capstan-lmdb-store capstan-cluster capstan-consensus capstan-quorum capstan-resp
      capstan-base absl::btree absl::flat_hash_map PkgConfig::LIBEVENT spdlog::spdlog Threads::Threads)
endforeach()

add_executable(capstan-server-bin main.cc)
set_target_properties(capstan-server-bin PROPERTIES OUTPUT_NAME capstan-server)
target_link_libraries(capstan-server-bin PRIVATE capstan-server)
if(NOT CAPSTAN_SANITIZE)  # sanitizers bring their own allocator and signal stacks
  target_sources(capstan-server-bin PRIVATE process/interposed/pthread_create.cc)
  target_link_libraries(capstan-server-bin PRIVATE PkgConfig::JEMALLOC)
endif()

# ---- tests
# What they compare with lies in the source tree.
set_source_files_properties(admin/manual/generated_pages_test.cc config/config_test.cc PROPERTIES
    COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
capstan_tests(server admin/manual/generated_pages_test.cc config/config_test.cc process/crash_report_test.cc
    BATCH commands/data/streams/stream_test.cc commands/data/json/nested_merge_test.cc
    BATCH shard/shard_parts_test.cc shard/commands/command_parts_test.cc shard/commands/cold_attempt_test.cc
          shard/replica/replica_parts_test.cc
    BATCH commands/data/common/sliced_command_test.cc memory/request_memory_test.cc table/request_guard_test.cc
    BATCH admin/info_cluster_test.cc admin/topology_test.cc client/pubsub/subscriptions_test.cc
          client/connection_placement_test.cc
          commands/data/common/arguments_test.cc commands/data/bitmaps/bits_test.cc
          commands/data/bitmaps/count_cache_test.cc
          commands/data/keys/expire_options_test.cc commands/data/geo/geohash_test.cc commands/data/strings/lcs_test.cc
          commands/data/strings/set_options_test.cc commands/data/keys/slot_walk_test.cc
          commands/data/common/slicing_test.cc commands/data/common/version_text_test.cc eval/event_test.cc
          eval/field_deadlines_test.cc execution/batch_test.cc execution/shard_activity_test.cc process/machine_memory_test.cc
          memory/memory_ledger_test.cc memory/request_turns_test.cc
          memory/evaluation_turns_test.cc memory/waiting_line_test.cc scripting/script_memory_test.cc
    BATCH commands/data/bitmaps/bitfield_test.cc commands/data/common/scan_options_test.cc
          eval/conflict_resolver_test.cc eval/changed_string_test.cc eval/evaluation_test.cc
          eval/changed_keys_test.cc eval/collection_operations_test.cc eval/database_operations_test.cc
          eval/database_numbers_test.cc eval/deferred_elements_test.cc
          eval/dependencies_test.cc eval/key_operations_test.cc eval/key_view_test.cc eval/key_writer_test.cc
          eval/lock_table_test.cc eval/row_reader_test.cc eval/string_operations_test.cc eval/write_set_test.cc
          eval/overlay_order_test.cc shard/bulk/bulk_intents_test.cc
          execution/blocking/blocked_tasks_test.cc execution/forwarding/forwarding_test.cc table/gather_test.cc
          execution/timer_test.cc
    BATCH commands/data/common/expiry_time_test.cc config/directives_test.cc eval/pending_test.cc
          node/worker/shard_lifecycle_test.cc node/worker/sync_scheduler_test.cc
          node/worker/worker_parts_test.cc replication/raft/raft_journal_test.cc
          replication/transfer/rebuild_buckets_test.cc replication/transfer/rebuild_test.cc
          replication/loss_survey_test.cc table/owned_arguments_test.cc
    BATCH replication/raft/replica_test.cc table/key_positions_test.cc table/level_test.cc table/once_test.cc
          table/router_test.cc table/syntax_test.cc table/command_traits_test.cc table/complete_row_test.cc
          eval/transaction_rows_test.cc execution/transactions/coordinator_test.cc process/fiber_test.cc
          execution/transactions/transaction_queue_test.cc shard/transactions/branch_messages_test.cc
    BATCH feed/change_log_test.cc replication/writers/writer_logs_test.cc shard/shard_test.cc
    BATCH execution/resharding/slot_use_test.cc
          execution/resharding/transfer_driver_test.cc shard/resharding/transfer_messages_test.cc
          feed/change_import_test.cc admin/health/problems_test.cc stats/hot_keys_test.cc
          stats/figures_test.cc
          shard/file_planner_test.cc)
if(CAPSTAN_TESTS)
  if(NOT CAPSTAN_SANITIZE)
    target_sources(server-tests PRIVATE process/interposed/pthread_create.cc)
  endif()
  add_library(capstan-server-testing)
  capstan_batch(capstan-server-testing testing)
  target_compile_options(capstan-server-testing PRIVATE $<$<CONFIG:Release>:-O1>)
  target_link_libraries(capstan-server-testing PUBLIC capstan-server capstan-lmdb-store-testing capstan-quorum-oracle)
  target_link_libraries(server-tests PRIVATE capstan-server-testing capstan-formats-mutants)

  add_library(capstan-fuzz)
  capstan_batch(capstan-fuzz testing/fuzz)
  target_compile_options(capstan-fuzz PRIVATE $<$<CONFIG:Release>:-O1>)
  target_link_libraries(capstan-fuzz PUBLIC capstan-server capstan-lmdb-store-testing capstan-quorum-oracle)
  capstan_tests(fuzz testing/fuzz/fuzz_test.cc)
endif()
if(CAPSTAN_FUZZ)
  foreach(name cluster_messages config journal json_paths peer_messages rdb_files records state_transfer)
    add_executable(${name}-fuzz testing/fuzz/libfuzzer/libfuzzer_main.cc)
    target_compile_definitions(${name}-fuzz PRIVATE FUZZ_TARGET=${name})
    target_link_libraries(${name}-fuzz PRIVATE capstan-fuzz -fsanitize=fuzzer)
  endforeach()
endif()
