add_library(capstan-quorum)
capstan_batch(capstan-quorum model)
capstan_batch(capstan-quorum quorums writers repair)
target_link_libraries(capstan-quorum PUBLIC capstan-base absl::inlined_vector absl::flat_hash_map absl::flat_hash_set)
capstan_tests(quorum QUICK NO_CLOCK model/resolve_test.cc model/allocation_test.cc model/join_test.cc
    model/record_test.cc testing/oracle/state_test.cc model/version_test.cc
    BATCH model/clock_test.cc quorums/coordinator_test.cc quorums/hints_test.cc model/hyperloglog_test.cc
          repair/merkle_tree_test.cc model/number_test.cc model/position_test.cc writers/retirement_test.cc
          quorums/token_test.cc writers/unsettled_keys_test.cc quorums/preference_list_test.cc
          writers/writer_protocol_test.cc writers/last_write_index_test.cc model/dot_list_test.cc
    BATCH model/key_state_test.cc repair/repair_coordinator_test.cc model/effects_test.cc)

if(CAPSTAN_TESTS)
  add_library(capstan-quorum-oracle)
  capstan_batch(capstan-quorum-oracle testing/oracle)
  target_link_libraries(capstan-quorum-oracle PUBLIC capstan-quorum)
  target_link_libraries(quorum-tests PRIVATE capstan-quorum-oracle)

  # The model again, with the mutants' switch (mutant.h), and the world that its properties are tested in.
  add_library(capstan-quorum-testing)
  capstan_batch(capstan-quorum-testing model)
  capstan_batch(capstan-quorum-testing testing/oracle)
  capstan_batch(capstan-quorum-testing testing)
  target_compile_definitions(capstan-quorum-testing PUBLIC CAPSTAN_TESTING)
  target_link_libraries(capstan-quorum-testing PUBLIC capstan-base absl::inlined_vector absl::flat_hash_map absl::flat_hash_set)
  capstan_tests(quorum-testing QUICK NO_CLOCK testing/model_test.cc testing/conflict_model_test.cc
      testing/document_model_test.cc)
endif()
