pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
find_package(spdlog REQUIRED)
add_library(capstan-lmdb-store)
capstan_batch(capstan-lmdb-store journal io/file.cc journal/journal.cc journal/journal_batch.cc
    journal/journal_format.cc journal/journal_old.cc journal/journal_entry_reader.cc journal/journal_reader.cc
    journal/journal_recovery.cc journal/journal_sync.cc journal/segment.cc)
capstan_batch(capstan-lmdb-store backend backend/lmdb_environment.cc backend/lmdb_transactions.cc backend/read_pool.cc
    backend/lmdb_cursor.cc backend/lmdb_pages.cc backend/lmdb_rewrite.cc)
capstan_batch(capstan-lmdb-store integrity io/fault_guard.cc keyspace/keyspace_damage.cc keyspace/salvage.cc
    keyspace/scrubber.cc keyspace/stored_key.cc rows/lost_keys.cc)
capstan_batch(capstan-lmdb-store keyspace rows/dirty_set.cc keyspace/flush.cc keyspace/flush_thread.cc
    keyspace/keyspace.cc keyspace/keyspace_chunks.cc keyspace/keyspace_collections.cc keyspace/keyspace_flush.cc
    keyspace/keyspace_join.cc keyspace/keyspace_scan.cc keyspace/read_ahead.cc keyspace/stored_string.cc
    keyspace/prefetcher.cc)
capstan_batch(capstan-lmdb-store collections collections/collection.cc collections/collection_form.cc
    collections/collection_join.cc collections/element_codec.cc collections/inline_elements.cc collections/inner_page.cc
    backend/memory_store.cc rows/row_table.cc)
capstan_batch(capstan-lmdb-store pages collections/page.cc collections/page_store.cc rows/row_key.cc
    collections/sequence.cc collections/sequence_change.cc collections/sequence_memory.cc)
target_link_libraries(capstan-lmdb-store PUBLIC capstan-base capstan-quorum absl::any_invocable absl::btree absl::flat_hash_map absl::flat_hash_set Threads::Threads PRIVATE PkgConfig::LMDB spdlog::spdlog)
capstan_tests(lmdb-store rows/row_key_test.cc collections/sequence_test.cc
    BATCH backend/lmdb_environment_test.cc backend/read_pool_test.cc backend/store_test.cc
          collections/collection_join_test.cc collections/element_codec_test.cc io/file_test.cc
          journal/journal_failure_test.cc journal/journal_format_test.cc
    BATCH collections/inner_page_test.cc journal/journal_property_test.cc journal/journal_recovery_test.cc
          journal/journal_test.cc
    BATCH backend/lmdb_rewrite_test.cc keyspace/keyspace_damage_test.cc rows/lost_keys_test.cc
    BATCH collections/page_test.cc keyspace/keyspace_test.cc)
if(CAPSTAN_TESTS)
  add_executable(capstan-journal-bench tools/journal_bench.cc)
  target_link_libraries(capstan-journal-bench PRIVATE capstan-lmdb-store)
  add_executable(capstan-sequence-bench tools/sequence_bench.cc)
  target_link_libraries(capstan-sequence-bench PRIVATE capstan-lmdb-store)
  add_library(capstan-lmdb-store-testing testing/fault_file.cc testing/sequence_testing.cc)
  target_link_libraries(capstan-lmdb-store-testing PUBLIC capstan-lmdb-store Boost::unit_test_framework)
  target_compile_definitions(capstan-lmdb-store-testing PRIVATE BOOST_TEST_DYN_LINK)
  target_link_libraries(lmdb-store-tests PRIVATE capstan-lmdb-store-testing)
endif()
