pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent_core)
pkg_check_modules(JEMALLOC REQUIRED IMPORTED_TARGET jemalloc)
# Lua's C++ build raises errors as exceptions. The modules' pkg-config files would link its C build as well.
pkg_check_modules(SCRIPTING REQUIRED IMPORTED_TARGET lua5.1-c++ libcrypto)
find_library(LUA_CJSON lua5.1-cjson REQUIRED)
find_library(LUA_BITOP lua5.1-bitop REQUIRED)
find_package(spdlog REQUIRED)
add_library(capstan-server process/log.cc)
capstan_batch(capstan-server evaluation eval/changed_collection.cc eval/evaluation.cc eval/evaluation_elements.cc
    eval/evaluation_scan.cc eval/event.cc eval/overlay_elements.cc eval/pending.cc eval/state_elements.cc
    eval/conflict_resolver.cc eval/version_editor.cc eval/changed_string.cc eval/overlay_order.cc)
capstan_batch(capstan-server requests execution/batch.cc table/command_table.cc table/gather.cc table/key_positions.cc
    table/level.cc table/once.cc stats/slow_log.cc client/subscriptions.cc)
capstan_batch(capstan-server acl acl/command_rules.cc acl/command_traits.cc acl/denial.cc acl/denial_log.cc
    acl/selector.cc acl/user.cc acl/users.cc)
capstan_batch(capstan-server lua_sandbox scripting/cjson_library.cc scripting/cmsgpack_library.cc
    scripting/function_dump.cc scripting/lua_resolver.cc scripting/pattern.cc scripting/readonly_table.cc
    scripting/sandbox.cc scripting/standard_libraries.cc scripting/string_matching.cc scripting/struct_library.cc)
capstan_batch(capstan-server scripting client/script_services.cc scripting/command_gateway.cc scripting/compiled_code.cc
    scripting/function_commands.cc scripting/interpreter.cc scripting/redis_library.cc scripting/reply_conversion.cc
    scripting/script_commands.cc scripting/script_engine.cc scripting/script_source.cc scripting/script_store.cc)
target_link_libraries(capstan-server PRIVATE ${LUA_CJSON} ${LUA_BITOP} PkgConfig::SCRIPTING)
capstan_batch(capstan-server raft replication/group_member.cc replication/raft_journal.cc replication/replica.cc
    replication/stored_group.cc replication/vote_file.cc)
capstan_batch(capstan-server writers replication/record_log.cc replication/record_logs.cc
    replication/record_relocator.cc replication/writer_logs.cc replication/writer_messages.cc
    replication/writer_recovery.cc)
capstan_batch(capstan-server rebuild replication/anti_entropy.cc replication/rebuild.cc replication/rebuild_buckets.cc
    replication/rebuild_driver.cc replication/rebuild_source.cc replication/rebuild_wire.cc replication/transfer_audit.cc)
capstan_batch(capstan-server shard shard/active_expiry.cc shard/command_runner.cc shard/flush_scheduler.cc
    replication/replication_log.cc shard/shard.cc shard/shard_platform.cc shard/shard_recovery.cc)
capstan_batch(capstan-server bulk commands/data/bulk_commands.cc commands/data/sliced_command.cc eval/bulk_format.cc
    commands/data/sliced_run.cc eval/bulk_writer.cc shard/bulk_applier.cc shard/bulk_guard.cc)
capstan_batch(capstan-server caching shard/change_notices.cc shard/eviction_index.cc shard/eviction_ranking.cc
    shard/evictor.cc shard/key_catalog.cc shard/memory_budget.cc client/client_tracking.cc client/invalidation_queue.cc
    client/tracking_relay.cc client/tracking_table.cc)
capstan_batch(capstan-server quorums shard/blind_writer.cc shard/fallback_node.cc shard/hint_store.cc
    shard/home_replica.cc shard/shard_quorums.cc)
capstan_batch(capstan-server execution execution/admission.cc execution/blocked_tasks.cc execution/blocking_queue.cc
    execution/client_queues.cc execution/executor.cc execution/forwarder.cc execution/forwarding.cc
    execution/pending_replies.cc execution/reply_window.cc
    execution/router.cc execution/session_tracker.cc execution/shard_set.cc
    execution/task_replies.cc execution/task_runner.cc execution/transaction_runner.cc)
capstan_batch(capstan-server client client/blocked_client.cc client/connection.cc client/dispatcher.cc
    client/command_checks.cc client/monitor.cc client/session.cc client/client_host.cc client/client_set.cc
    client/command_stats.cc client/finishing_transaction.cc client/mailbox.cc client/monitor_feed.cc)
capstan_batch(capstan-server telemetry stats/operation_stats.cc stats/span.cc stats/trace_context.cc
    client/operation_meter.cc execution/task_tracing.cc commands/data/versioned.cc)
capstan_batch(capstan-server worker node/peer_compatibility.cc node/peers.cc process/small_files.cc node/worker.cc
    node/deadline_timer.cc node/peer_outbox.cc)
capstan_batch(capstan-server pubsub client/pubsub.cc node/confirmation_window.cc node/peer_topics.cc
    node/publication_relay.cc)
capstan_batch(capstan-server directory node/history_file.cc node/peer_gate.cc node/write_handover.cc)
capstan_batch(capstan-server data_directory process/data_directory.cc process/rejoin.cc)
capstan_batch(capstan-server session_commands commands/admin/connection.cc commands/admin/consistency.cc
    commands/admin/pubsub.cc commands/admin/transactions.cc commands/admin/waiting.cc)
capstan_batch(capstan-server string_commands commands/data/arguments.cc commands/data/bitfield.cc
    commands/data/bitfields.cc commands/data/bitmaps.cc commands/data/bits.cc commands/data/hyperloglogs.cc
    commands/data/increments.cc commands/data/lcs.cc commands/data/set_options.cc commands/data/strings.cc
    commands/data/substrings.cc commands/data/sorted_set.cc)
capstan_batch(capstan-server key_commands commands/data/expire_options.cc commands/data/expiry.cc
    commands/data/expiry_time.cc commands/data/key_walk.cc commands/data/keys.cc commands/data/keyspace.cc
    commands/data/object.cc commands/data/scan_options.cc commands/data/slot_walk.cc commands/data/sort.cc
    commands/data/geo.cc commands/data/geohash.cc commands/data/list_ends.cc)
capstan_batch(capstan-server collection_commands commands/data/blocking.cc commands/data/collection_scan.cc
    commands/data/hashes.cc commands/data/lists.cc commands/data/long_read.cc commands/data/multiple_pop.cc
    commands/data/random_elements.cc commands/data/geo_search.cc)
capstan_batch(capstan-server stream_commands commands/data/consumer_group.cc commands/data/stream.cc
    commands/data/stream_arguments.cc commands/data/stream_claims.cc commands/data/stream_groups.cc
    commands/data/stream_info.cc commands/data/stream_reads.cc commands/data/stream_reply.cc commands/data/streams.cc
    commands/data/stream_elements.cc)
capstan_batch(capstan-server sorted_set_commands commands/data/sorted_set_ranges.cc commands/data/sorted_sets.cc
    commands/data/sets.cc)
capstan_batch(capstan-server sorted_set_algebra commands/data/sorted_set_combinations.cc
    commands/data/sorted_set_moves.cc commands/data/sibling_context.cc commands/data/siblings.cc)

# Configuration, reports and administration are on no hot path, and compile faster with less optimisation.
add_library(capstan-server-admin OBJECT)
target_compile_options(capstan-server-admin PRIVATE $<$<CONFIG:Release>:-O1>)
if(CAPSTAN_SANITIZE)
  target_compile_options(capstan-server-admin PRIVATE -O0)
  target_precompile_headers(capstan-server-admin PRIVATE ${THIRD_PARTY_HEADERS})
  # Moves these objects to the end of the archive, so that the linker prefers optimised copies of inline functions.
  add_custom_command(TARGET capstan-server POST_BUILD COMMAND_EXPAND_LISTS VERBATIM
      COMMAND ${CMAKE_AR} m $<TARGET_FILE:capstan-server> "$<FILTER:$<TARGET_OBJECTS:capstan-server-admin>,INCLUDE,[.]o$>")
else()
  target_precompile_headers(capstan-server-admin REUSE_FROM precompiled)
endif()
capstan_batch(capstan-server-admin info table/command_info.cc admin/compatibility.cc config/config.cc
    client/connection_info.cc config/descriptor_limit.cc admin/info_cluster.cc admin/info_process.cc
    admin/info_sections.cc admin/info_storage.cc process/machine_memory.cc process/memory_use.cc admin/node_report.cc
    commands/admin/info.cc)
capstan_batch(capstan-server-admin users client/access_control.cc commands/admin/acl.cc config/configured_users.cc
    node/user_store.cc)
capstan_batch(capstan-server-admin gossip admin/info_gossip.cc node/announcement.cc node/gossip_service.cc)
capstan_batch(capstan-server-admin maintenance commands/admin/maintenance.cc replication/self_repair.cc
    shard/store_maintenance.cc)
capstan_batch(capstan-server-admin monitoring admin/metrics.cc commands/admin/replica_view.cc)
capstan_batch(capstan-server-admin http http/batch_api.cc http/browser_guard.cc http/cluster_api.cc http/data_api.cc
    http/exchange.cc http/client.cc http/message.cc http/parameters.cc http/routes.cc http/span_encoding.cc
    http/listener.cc http/trace_exporter.cc http/transport.cc)
include(http/sources.cmake)
capstan_batch(capstan-server-admin tls config/tls_contexts.cc config/tls_directives.cc http/stream.cc)
capstan_batch(capstan-server-admin client_admin commands/admin/client.cc commands/admin/memory.cc
    commands/admin/slowlog.cc config/directive_values.cc table/syntax.cc config/value_text.cc
    config/config_rewrite.cc config/config_text.cc)
capstan_batch(capstan-server-admin client_admin commands/admin/tracking.cc)
capstan_batch(capstan-server-admin sentinel admin/sentinel_view.cc commands/admin/sentinel.cc
    config/sentinel_options.cc client/redirector.cc node/client_address.cc node/leader_watch.cc
    node/subscriber_counts.cc node/node_id.cc node/role_arbiter.cc node/sentinel_events.cc
    commands/admin/presentation.cc)
capstan_batch(capstan-server-admin cluster_admin commands/admin/cluster.cc commands/admin/latency.cc
    commands/admin/saving.cc commands/admin/server.cc commands/admin/topology_reply.cc config/directives.cc
    admin/topology.cc)
capstan_batch(capstan-server-admin server_admin commands/admin/capstan.cc commands/admin/command.cc
    commands/admin/command_docs.cc commands/admin/config.cc commands/admin/debug.cc commands/admin/repair.cc
    config/directives_of_redis.cc node/node.cc node/repair_requests.cc)
capstan_batch(capstan-server-admin cluster_map commands/admin/cluster_changes.cc execution/local_replica.cc
    node/map_agent.cc node/map_startup.cc node/membership.cc)
target_sources(capstan-server PRIVATE $<TARGET_OBJECTS:capstan-server-admin>)

# Every command family uses the same names for its table. In a unity batch each file gets its own suffix.
set(per_file_names "#include \"server/table/command.h\"\n#define PASTE(a, b) a##b\n#define SUFFIXED(a, b) PASTE(a, b)\n")
foreach(name help kCommands kFirst kFlags kGatherTips kOneKey kSubcommands kTips)
  string(APPEND per_file_names "#define ${name} SUFFIXED(${name}_, UNITY_FILE)\n")
endforeach()
foreach(target capstan-server capstan-server-admin)
  set_target_properties(${target} PROPERTIES UNITY_BUILD_UNIQUE_ID UNITY_FILE
      UNITY_BUILD_CODE_BEFORE_INCLUDE "${per_file_names}")
  target_link_libraries(${target} PUBLIC capstan-lmdb-store capstan-cluster capstan-consensus capstan-quorum capstan-resp
      capstan-base absl::btree absl::flat_hash_map absl::any_invocable PkgConfig::LIBEVENT spdlog::spdlog Threads::Threads)
endforeach()

find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
add_executable(capstan-admin)
capstan_batch(capstan-admin tool tools/admin_main.cc tools/key.cc tools/leave.cc tools/move_watcher.cc tools/output.cc
    tools/rebalance.cc tools/repair.cc tools/selftest.cc tools/status.cc
    tools/tls_arguments.cc)
# The tool waits for the network, and optimising CLI11 and nlohmann-json would dominate its build.
target_compile_options(capstan-admin PRIVATE -O0)
target_link_libraries(capstan-admin PRIVATE capstan-base CLI11::CLI11 nlohmann_json::nlohmann_json)

add_executable(capstan-inspect)
capstan_batch(capstan-inspect inspect inspect/files.cc inspect/log.cc inspect/main.cc inspect/status.cc
    inspect/verify.cc)
target_compile_options(capstan-inspect PRIVATE $<$<CONFIG:Release>:-O1>)
target_link_libraries(capstan-inspect PRIVATE capstan-server)

# The change feed in the server, and the parts of capstan-admin that read and load it.
add_library(capstan-feed-format)
capstan_batch(capstan-feed-format feed_format backup/changes.cc backup/feed_messages.cc backup/standby_messages.cc)
target_link_libraries(capstan-feed-format PUBLIC capstan-quorum capstan-base)

capstan_batch(capstan-server change_feed backup/change_capture.cc backup/change_feed.cc backup/change_log.cc
    backup/feed_call.cc backup/feed_commands.cc backup/feed_segment.cc backup/read_changes.cc)

capstan_batch(capstan-server feed_target backup/change_import.cc backup/released_link.cc backup/standby_steps.cc
    backup/standby_store.cc backup/target_commands.cc backup/target_guard.cc shard/read_only_notice.cc)
capstan_batch(capstan-server-admin standby commands/admin/promotion.cc node/standby_job.cc)
target_link_libraries(capstan-server PUBLIC capstan-feed-format)

pkg_check_modules(BACKUP_LIBRARIES REQUIRED IMPORTED_TARGET libcurl>=7.88 libcrypto libzstd pugixml)
add_library(capstan-backup)
capstan_batch(capstan-backup backup_stores tools/backup/directory_store.cc tools/backup/s3_client.cc
    tools/backup/s3_credentials.cc tools/backup/s3_store.cc tools/backup/encryption.cc tools/backup/object_store.cc)
capstan_batch(capstan-backup backup_rules tools/backup/ownership.cc tools/backup/retention.cc)
capstan_batch(capstan-backup flush_tracker tools/backup/flush_tracker.cc)
capstan_batch(capstan-backup backup_jobs tools/backup/archiver.cc tools/backup/block_file.cc tools/backup/catalog.cc
    tools/backup/feed_client.cc tools/backup/replay.cc tools/backup/restore.cc tools/backup/take_backup.cc
    tools/backup/verify.cc)
capstan_batch(capstan-backup change_watch tools/backup/change_json.cc tools/backup/change_watcher.cc
    tools/backup/json_string.cc)
capstan_batch(capstan-backup standby_link tools/backup/shard_loader.cc tools/backup/snapshot_diff.cc
    tools/backup/standby_link.cc)
target_compile_options(capstan-backup PRIVATE $<$<CONFIG:Release>:-O1>)
target_link_libraries(capstan-backup PUBLIC capstan-feed-format
    PRIVATE capstan-resp nlohmann_json::nlohmann_json PkgConfig::BACKUP_LIBRARIES absl::strings absl::time Threads::Threads)

capstan_batch(capstan-admin tool tools/backup_commands.cc tools/failover_connection.cc tools/feed_endpoint.cc
    tools/changes_command.cc tools/standby_command.cc)
target_link_libraries(capstan-admin PRIVATE capstan-backup)

# The RDB format, and the commands and tools that use it.
pkg_check_modules(LZF REQUIRED IMPORTED_TARGET liblzf)
add_library(capstan-rdb)
capstan_batch(capstan-rdb format rdb/checksum.cc rdb/file_reader.cc rdb/input.cc rdb/packed.cc rdb/stream_reader.cc
    rdb/value_reader.cc)
target_link_libraries(capstan-rdb PUBLIC capstan-resp capstan-base PRIVATE PkgConfig::LZF)

capstan_batch(capstan-server-admin migration commands/data/dump.cc commands/data/restored_value.cc
    commands/data/value_dump.cc commands/admin/migrate.cc commands/admin/shard_job.cc commands/admin/sync.cc
    commands/data/stream_builder.cc commands/data/import_marks.cc node/import_hint.cc)
target_link_libraries(capstan-server PUBLIC capstan-rdb)

# The work per key is a library, because capstan-admin itself is not optimised.
add_library(capstan-import)
capstan_batch(capstan-import import tools/expiry_hold.cc tools/rdb_file.cc tools/rdb_loader.cc tools/resp_socket.cc
    tools/command_translation.cc tools/memory_estimate.cc tools/rdb_survey.cc tools/write_pipeline.cc)
target_link_libraries(capstan-import PUBLIC capstan-rdb capstan-cluster absl::flat_hash_set)
add_library(capstan-follow)
capstan_batch(capstan-follow follow tools/command_keys.cc tools/import_target.cc tools/redis_source.cc
    tools/server_connection.cc tools/source_follower.cc tools/stale_keys.cc tools/target_memory.cc)
target_compile_options(capstan-follow PRIVATE $<$<CONFIG:Release>:-O1>)
target_link_libraries(capstan-follow PUBLIC capstan-import nlohmann_json::nlohmann_json Threads::Threads)
capstan_batch(capstan-admin tool tools/export.cc tools/import.cc)
target_link_libraries(capstan-admin PRIVATE capstan-follow)

add_executable(capstan-server-bin main.cc)
target_compile_options(capstan-server-bin PRIVATE $<$<CONFIG:Release>:-O1>)
target_precompile_headers(capstan-server-bin REUSE_FROM precompiled)
set_target_properties(capstan-server-bin PROPERTIES OUTPUT_NAME capstan-server)
target_link_libraries(capstan-server-bin PRIVATE capstan-server)
if(NOT CAPSTAN_SANITIZE)  # sanitizers bring their own allocator
  target_link_libraries(capstan-server-bin PRIVATE PkgConfig::JEMALLOC)
endif()
# What they compare with lies in the source tree.
set_source_files_properties(admin/compatibility_test.cc config/config_test.cc PROPERTIES
    COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
capstan_tests(server admin/compatibility_test.cc config/config_test.cc testing/group_simulation_test.cc
    testing/feed_simulation_test.cc
    execution/executor_test.cc shard/shard_parts_test.cc commands/data/stream_test.cc tools/backup/flush_tracker_test.cc
    BATCH admin/info_cluster_test.cc admin/topology_test.cc client/subscriptions_test.cc commands/data/arguments_test.cc
          commands/data/bits_test.cc commands/data/expire_options_test.cc commands/data/geohash_test.cc
          commands/data/lcs_test.cc commands/data/set_options_test.cc commands/data/slot_walk_test.cc
          commands/data/version_text_test.cc eval/event_test.cc execution/batch_test.cc process/machine_memory_test.cc
    BATCH commands/data/bitfield_test.cc commands/data/scan_options_test.cc eval/conflict_resolver_test.cc
          eval/changed_string_test.cc
          eval/evaluation_test.cc execution/blocked_tasks_test.cc execution/forwarding_test.cc table/gather_test.cc
    BATCH commands/data/expiry_time_test.cc config/directives_test.cc eval/pending_test.cc node/worker_parts_test.cc
          replication/raft_journal_test.cc replication/rebuild_buckets_test.cc replication/rebuild_test.cc
    BATCH replication/replica_test.cc table/key_positions_test.cc table/level_test.cc table/once_test.cc
          table/syntax_test.cc
    BATCH backup/change_log_test.cc replication/writer_logs_test.cc shard/shard_test.cc)
if(CAPSTAN_TESTS)
  target_link_libraries(server-tests PRIVATE capstan-backup)
  add_library(capstan-server-testing)
  capstan_batch(capstan-server-testing nodes testing/membership_workload.cc testing/simulated_cluster.cc
      testing/simulated_process.cc)
  capstan_batch(capstan-server-testing simulator testing/command_model_testing.cc testing/group_simulator.cc
      testing/quorum_workload.cc testing/simulation_checks.cc testing/simulation_scenarios.cc)
  target_compile_options(capstan-server-testing PRIVATE $<$<CONFIG:Release>:-O1>)
  target_precompile_headers(capstan-server-testing REUSE_FROM precompiled)
  target_link_libraries(capstan-server-testing PUBLIC capstan-server capstan-lmdb-store-testing)
  target_link_libraries(server-tests PRIVATE capstan-server-testing)

  add_library(capstan-fuzz)
  capstan_batch(capstan-fuzz fuzz testing/fuzz/config.cc testing/fuzz/journal.cc testing/fuzz/records.cc
      testing/fuzz/peer_messages.cc testing/fuzz/rdb_files.cc testing/fuzz/cluster_messages.cc
      testing/fuzz/state_transfer.cc)
  target_compile_options(capstan-fuzz PRIVATE $<$<CONFIG:Release>:-O1>)
  target_precompile_headers(capstan-fuzz REUSE_FROM precompiled)
  target_link_libraries(capstan-fuzz PUBLIC capstan-server capstan-lmdb-store-testing)
  capstan_tests(fuzz testing/fuzz/fuzz_test.cc)
endif()
if(CAPSTAN_FUZZ)
  foreach(name cluster_messages config journal peer_messages rdb_files records state_transfer)
    add_executable(${name}-fuzz testing/fuzz/libfuzzer_main.cc)
    target_compile_definitions(${name}-fuzz PRIVATE FUZZ_TARGET=${name})
    target_link_libraries(${name}-fuzz PRIVATE capstan-fuzz -fsanitize=fuzzer)
  endforeach()
endif()
