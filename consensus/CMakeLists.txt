add_library(capstan-consensus)
capstan_batch(capstan-consensus .)
target_link_libraries(capstan-consensus PUBLIC capstan-base absl::inlined_vector absl::btree)

# The same sources with the mutants' switch (mutant.h), and the world that groups are simulated in.
if(CAPSTAN_TESTS)
  add_library(capstan-consensus-testing)
  capstan_batch(capstan-consensus-testing .)
  capstan_batch(capstan-consensus-testing testing)
  target_compile_definitions(capstan-consensus-testing PUBLIC CAPSTAN_TESTING)
  target_link_libraries(capstan-consensus-testing PUBLIC capstan-base absl::inlined_vector absl::btree
                        absl::flat_hash_map)
  set_source_files_properties(script_test.cc PROPERTIES COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  capstan_tests(consensus-testing QUICK NO_CLOCK script_test.cc testing/simulation_test.cc lease_test.cc
      membership_test.cc rebuild_test.cc replication_test.cc slow_disk_test.cc
      BATCH configuration_test.cc election_test.cc log_test.cc mutant_test.cc progress_test.cc)
endif()
