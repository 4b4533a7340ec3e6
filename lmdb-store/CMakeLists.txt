pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
add_library(capstan-lmdb-store)
capstan_batch(capstan-lmdb-store journal file.cc journal.cc journal_batch.cc journal_format.cc journal_old.cc
    journal_entry_reader.cc journal_reader.cc journal_recovery.cc journal_sync.cc segment.cc)
capstan_batch(capstan-lmdb-store backend lmdb_environment.cc lmdb_transactions.cc read_pool.cc)
capstan_batch(capstan-lmdb-store keyspace dirty_set.cc flush.cc flush_thread.cc keyspace.cc keyspace_chunks.cc
    keyspace_collections.cc keyspace_flush.cc keyspace_join.cc keyspace_scan.cc)
capstan_batch(capstan-lmdb-store collections collection.cc collection_form.cc collection_join.cc element_codec.cc
    inline_elements.cc inner_page.cc memory_store.cc row_table.cc)
capstan_batch(capstan-lmdb-store pages page.cc page_store.cc row_key.cc sequence.cc sequence_change.cc
    sequence_memory.cc)
target_link_libraries(capstan-lmdb-store PUBLIC capstan-base capstan-quorum absl::any_invocable absl::btree absl::flat_hash_map absl::flat_hash_set Threads::Threads PRIVATE PkgConfig::LMDB)
find_package(fmt REQUIRED)
add_executable(capstan-inspect inspect.cc)
target_link_libraries(capstan-inspect PRIVATE capstan-lmdb-store fmt::fmt)
capstan_tests(lmdb-store
    collection_join_test.cc element_codec_test.cc inner_page_test.cc page_test.cc sequence_test.cc
    file_test.cc journal_failure_test.cc journal_format_test.cc
    journal_property_test.cc journal_recovery_test.cc journal_test.cc
    keyspace_test.cc store_test.cc lmdb_environment_test.cc row_key_test.cc read_pool_test.cc)
if(CAPSTAN_TESTS)
  add_executable(capstan-journal-bench journal_bench.cc)
  target_link_libraries(capstan-journal-bench PRIVATE capstan-lmdb-store)
  add_executable(capstan-sequence-bench sequence_bench.cc)
  target_link_libraries(capstan-sequence-bench PRIVATE capstan-lmdb-store)
  add_library(capstan-lmdb-store-testing fault_file.cc sequence_testing.cc)
  target_link_libraries(capstan-lmdb-store-testing PUBLIC capstan-lmdb-store Boost::unit_test_framework)
  target_compile_definitions(capstan-lmdb-store-testing PRIVATE BOOST_TEST_DYN_LINK)
  target_link_libraries(lmdb-store-tests PRIVATE capstan-lmdb-store-testing)
endif()
