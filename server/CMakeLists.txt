pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent_core)
pkg_check_modules(JEMALLOC REQUIRED IMPORTED_TARGET jemalloc)
find_package(spdlog REQUIRED)
add_library(capstan-server log.cc)
capstan_batch(capstan-server evaluation changed_collection.cc evaluation.cc evaluation_elements.cc evaluation_scan.cc
    event.cc overlay_elements.cc pending.cc state_elements.cc conflict_resolver.cc version_editor.cc)
capstan_batch(capstan-server requests batch.cc command_table.cc gather.cc key_positions.cc level.cc once.cc slow_log.cc
    subscriptions.cc)
capstan_batch(capstan-server raft group_member.cc raft_journal.cc replica.cc stored_group.cc)
capstan_batch(capstan-server writers record_log.cc record_logs.cc record_relocator.cc writer_logs.cc writer_messages.cc
    writer_recovery.cc)
capstan_batch(capstan-server rebuild anti_entropy.cc rebuild.cc rebuild_buckets.cc rebuild_driver.cc)
capstan_batch(capstan-server shard active_expiry.cc command_runner.cc flush_scheduler.cc replication_log.cc shard.cc
    shard_platform.cc shard_recovery.cc token.cc)
capstan_batch(capstan-server quorums blind_writer.cc fallback_node.cc hint_store.cc home_replica.cc shard_quorums.cc)
capstan_batch(capstan-server execution admission.cc blocked_tasks.cc blocking_queue.cc client_queues.cc executor.cc
    forwarder.cc forwarding.cc pending_replies.cc router.cc session_tracker.cc shard_set.cc task_replies.cc
    task_runner.cc transaction_runner.cc)
capstan_batch(capstan-server client blocked_client.cc connection.cc dispatcher.cc command_checks.cc monitor.cc
    session.cc client_host.cc client_set.cc command_stats.cc finishing_transaction.cc mailbox.cc monitor_feed.cc
    pubsub.cc)
capstan_batch(capstan-server worker peer_compatibility.cc peers.cc small_files.cc
    worker.cc peer_outbox.cc)
capstan_batch(capstan-server session_commands commands/connection.cc commands/consistency.cc commands/pubsub.cc
    commands/transactions.cc commands/waiting.cc)
capstan_batch(capstan-server string_commands commands/arguments.cc commands/bitfield.cc commands/bitfields.cc
    commands/bitmaps.cc commands/bits.cc commands/hyperloglogs.cc commands/increments.cc
    commands/lcs.cc commands/set_options.cc commands/strings.cc commands/substrings.cc commands/sorted_set.cc)
capstan_batch(capstan-server key_commands commands/expire_options.cc commands/expiry.cc commands/expiry_time.cc
    commands/key_walk.cc commands/keys.cc commands/keyspace.cc commands/object.cc commands/scan_options.cc
    commands/slot_walk.cc commands/sort.cc commands/geo.cc commands/geohash.cc commands/list_ends.cc)
capstan_batch(capstan-server collection_commands commands/blocking.cc commands/collection_scan.cc commands/hashes.cc
    commands/lists.cc commands/long_read.cc commands/multiple_pop.cc commands/random_elements.cc commands/sets.cc
    commands/geo_search.cc)
capstan_batch(capstan-server sorted_set_commands commands/sorted_set_ranges.cc commands/sorted_sets.cc)
capstan_batch(capstan-server sorted_set_algebra commands/sorted_set_combinations.cc commands/sorted_set_moves.cc
    commands/sibling_context.cc commands/siblings.cc)

# Configuration, reports and administration are on no hot path, and compile faster with less optimisation.
add_library(capstan-server-admin OBJECT)
target_compile_options(capstan-server-admin PRIVATE $<$<CONFIG:Release>:-O1>)
capstan_batch(capstan-server-admin info command_info.cc compatibility.cc config.cc connection_info.cc
    descriptor_limit.cc info_cluster.cc info_process.cc info_sections.cc info_storage.cc machine_memory.cc memory_use.cc
    node_report.cc commands/info.cc)
capstan_batch(capstan-server-admin client_admin commands/client.cc commands/memory.cc commands/slowlog.cc
    directive_values.cc syntax.cc value_text.cc)
capstan_batch(capstan-server-admin cluster_admin commands/cluster.cc commands/latency.cc commands/saving.cc
    commands/server.cc commands/topology_reply.cc directives.cc topology.cc)
capstan_batch(capstan-server-admin server_admin commands/capstan.cc commands/command.cc commands/command_docs.cc
    commands/config.cc commands/debug.cc commands/repair.cc directives_of_redis.cc node.cc repair_requests.cc)
target_sources(capstan-server PRIVATE $<TARGET_OBJECTS:capstan-server-admin>)

# Every command family uses the same names for its table. In a unity batch each file gets its own suffix.
set(per_file_names "#include \"server/command.h\"\n#define PASTE(a, b) a##b\n#define SUFFIXED(a, b) PASTE(a, b)\n")
foreach(name help kCommands kFirst kFlags kGatherTips kOneKey kSubcommands kTips)
  string(APPEND per_file_names "#define ${name} SUFFIXED(${name}_, UNITY_FILE)\n")
endforeach()
foreach(target capstan-server capstan-server-admin)
  set_target_properties(${target} PROPERTIES UNITY_BUILD_UNIQUE_ID UNITY_FILE
      UNITY_BUILD_CODE_BEFORE_INCLUDE "${per_file_names}")
  target_link_libraries(${target} PUBLIC capstan-lmdb-store capstan-cluster capstan-consensus capstan-quorum capstan-resp
      capstan-base absl::btree absl::flat_hash_map absl::any_invocable PkgConfig::LIBEVENT spdlog::spdlog Threads::Threads)
endforeach()

add_executable(capstan-server-bin main.cc)
set_target_properties(capstan-server-bin PROPERTIES OUTPUT_NAME capstan-server)
target_link_libraries(capstan-server-bin PRIVATE capstan-server)
if(NOT CAPSTAN_SANITIZE)  # sanitizers bring their own allocator
  target_link_libraries(capstan-server-bin PRIVATE PkgConfig::JEMALLOC)
endif()
# What they compare with lies in the source tree.
set_source_files_properties(compatibility_test.cc config_test.cc PROPERTIES
    COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
capstan_tests(server
    batch_test.cc compatibility_test.cc config_test.cc directives_test.cc evaluation_test.cc forwarding_test.cc gather_test.cc
    group_simulation_test.cc info_cluster_test.cc level_test.cc machine_memory_test.cc once_test.cc pending_test.cc raft_journal_test.cc key_positions_test.cc event_test.cc blocked_tasks_test.cc
    rebuild_buckets_test.cc rebuild_test.cc replica_test.cc shard_test.cc subscriptions_test.cc syntax_test.cc token_test.cc
    topology_test.cc writer_logs_test.cc commands/arguments_test.cc commands/bitfield_test.cc commands/bits_test.cc
    commands/geohash_test.cc worker_parts_test.cc conflict_resolver_test.cc
    commands/expire_options_test.cc commands/expiry_time_test.cc commands/lcs_test.cc
    commands/scan_options_test.cc commands/set_options_test.cc commands/slot_walk_test.cc
    commands/version_text_test.cc executor_test.cc shard_parts_test.cc)
if(CAPSTAN_TESTS)
  add_library(capstan-server-testing)
  capstan_batch(capstan-server-testing nodes simulated_cluster.cc simulated_process.cc)
  capstan_batch(capstan-server-testing simulator command_model_testing.cc group_simulator.cc quorum_workload.cc
      simulation_checks.cc simulation_scenarios.cc)
  target_compile_options(capstan-server-testing PRIVATE $<$<CONFIG:Release>:-O1>)
  target_precompile_headers(capstan-server-testing REUSE_FROM precompiled)
  target_link_libraries(capstan-server-testing PUBLIC capstan-server capstan-lmdb-store-testing)
  target_link_libraries(server-tests PRIVATE capstan-server-testing)
endif()
