add_library(capstan-lmdb-store)
capstan_batch(capstan-lmdb-store journal io backend)
capstan_batch(capstan-lmdb-store collections)
capstan_batch(capstan-lmdb-store keyspace rows)
target_link_libraries(capstan-lmdb-store PUBLIC capstan-base capstan-quorum absl::btree absl::flat_hash_map absl::flat_hash_set Threads::Threads PRIVATE PkgConfig::LMDB PkgConfig::LZ4 spdlog::spdlog)
capstan_tests(lmdb-store QUICK rows/row_key_test.cc collections/sequence_test.cc
    BATCH backend/lmdb_environment_test.cc backend/read_pool_test.cc backend/store_test.cc
          collections/collection_join_test.cc collections/element_codec_test.cc io/file_test.cc io/disk_budget_test.cc
          journal/journal_failure_test.cc journal/journal_format_test.cc
    BATCH collections/inner_page_test.cc journal/journal_property_test.cc journal/journal_recovery_test.cc
          journal/journal_test.cc collections/inline_batch_test.cc
    BATCH backend/lmdb_rewrite_test.cc keyspace/keyspace_damage_test.cc rows/lost_keys_test.cc
          keyspace/cache_budget_test.cc keyspace/collection_cache_test.cc keyspace/damage_tracker_test.cc
          keyspace/database_clearer_test.cc keyspace/expiry_index_test.cc keyspace/flusher_test.cc
          keyspace/filter_builder_test.cc keyspace/flush_cost_test.cc io/disk_pacer_test.cc keyspace/write_credit_test.cc
          keyspace/key_join_test.cc keyspace/key_reader_test.cc keyspace/key_scanner_test.cc keyspace/key_writer_test.cc
          keyspace/metadata_test.cc keyspace/rebuilder_test.cc keyspace/record_applier_test.cc
          keyspace/row_cache_test.cc keyspace/row_fetcher_test.cc keyspace/slot_count_test.cc
          keyspace/string_chunks_test.cc backend/entry_compression_test.cc rows/string_form_test.cc
    BATCH collections/page_test.cc keyspace/earlier_evaluation_test.cc keyspace/keyspace_test.cc)
if(CAPSTAN_TESTS)
  add_library(capstan-lmdb-store-testing testing/fault_file.cc testing/sequence_testing.cc)
  target_link_libraries(capstan-lmdb-store-testing PUBLIC capstan-lmdb-store Boost::unit_test_framework)
  target_compile_definitions(capstan-lmdb-store-testing PRIVATE BOOST_TEST_DYN_LINK)
  target_link_libraries(lmdb-store-tests PRIVATE capstan-lmdb-store-testing capstan-quorum-oracle)
endif()
