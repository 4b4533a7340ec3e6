set(RECORD_SOURCES clock.cc effects.cc element_value.cc hyperloglog.cc number.cc record_codec.cc retired_writers.cc)
set(JOIN_SOURCES bit_patch.cc contribution_folding.cc join.cc key_state.cc position.cc resolve.cc state.cc version.cc
    version_codec.cc long_string.cc splice_list.cc)
add_library(capstan-quorum)
capstan_batch(capstan-quorum records ${RECORD_SOURCES})
capstan_batch(capstan-quorum join ${JOIN_SOURCES})
capstan_batch(capstan-quorum protocol coordinator.cc hint_delivery.cc hint_messages.cc hint_sender.cc preference_list.cc
    probe.cc responder.cc retirement_poll.cc)
capstan_batch(capstan-quorum anti_entropy digest_history.cc merkle_tree.cc repair_coordinator.cc repair_message.cc
    repair_participant.cc repair_plan.cc replica_comparison.cc)
capstan_batch(capstan-quorum writers log_exchange.cc settler.cc token.cc writer_retirement.cc)
target_link_libraries(capstan-quorum PUBLIC capstan-base absl::inlined_vector absl::flat_hash_map absl::flat_hash_set)
capstan_tests(quorum resolve_test.cc allocation_test.cc join_test.cc record_test.cc state_test.cc version_test.cc
    BATCH clock_test.cc coordinator_test.cc hints_test.cc hyperloglog_test.cc merkle_tree_test.cc number_test.cc
          position_test.cc retirement_test.cc token_test.cc unsettled_keys_test.cc
          preference_list_test.cc writer_protocol_test.cc
    BATCH key_state_test.cc repair_coordinator_test.cc effects_test.cc)

# The same sources with the mutants' switch (mutant.h), and the world that the model's properties are tested in.
if(CAPSTAN_TESTS)
  add_library(capstan-quorum-testing)
  capstan_batch(capstan-quorum-testing records ${RECORD_SOURCES})
  capstan_batch(capstan-quorum-testing join ${JOIN_SOURCES})
  capstan_batch(capstan-quorum-testing model testing/mutant.cc testing/model_commands.cc testing/model_plain.cc
      testing/model_spec.cc testing/model_world.cc testing/model_spread.cc testing/model_failures.cc
      testing/model_checks.cc)
  target_compile_definitions(capstan-quorum-testing PUBLIC CAPSTAN_TESTING)
  target_link_libraries(capstan-quorum-testing PUBLIC capstan-base absl::inlined_vector absl::flat_hash_map absl::flat_hash_set)
  capstan_tests(quorum-testing testing/model_test.cc conflict_model_test.cc)
endif()
