add_library(capstan-simulation)
capstan_batch(capstan-simulation . machines connections)
capstan_batch(capstan-simulation operations)
target_compile_options(capstan-simulation PRIVATE $<$<CONFIG:Release>:-O1>)
target_link_libraries(capstan-simulation PUBLIC capstan-server-testing)

# What it compares with lies in the source tree.
set_source_files_properties(operations_simulation_test.cc PROPERTIES
    COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
capstan_tests(simulation NO_CLOCK
    BATCH operations_simulation_test.cc forwarding_simulation_test.cc catch_up_simulation_test.cc
          site_transfer_simulation_test.cc renewal_simulation_test.cc backlog_simulation_test.cc
    BATCH small_disk_simulation_test.cc window_messages_simulation_test.cc request_groups_simulation_test.cc
          quorum_write_simulation_test.cc
    BATCH pipeline_test.cc round_trip_simulation_test.cc timeout_simulation_test.cc progress_simulation_test.cc
    BATCH connection_simulation_test.cc feed_simulation_test.cc follower_read_simulation_test.cc
          group_simulation_test.cc resharding_simulation_test.cc sharded_simulation_test.cc
          transaction_simulation_test.cc executor_test.cc scale_simulation_test.cc slow_disk_simulation_test.cc
          overload_simulation_test.cc max_age_simulation_test.cc cold_replica_simulation_test.cc
          pipeline_prefix_simulation_test.cc publishing_run_simulation_test.cc)
target_link_libraries(simulation-tests PRIVATE capstan-server-mutants capstan-cluster-mutants)
if(NOT CAPSTAN_SANITIZE)
  target_link_libraries(simulation-tests PRIVATE PkgConfig::JEMALLOC)
endif()
