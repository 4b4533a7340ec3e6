# The parts of the black-box suites that cannot be Python; the suites start them.
add_executable(redis-tests-hiredis hiredis_client.cc)
target_link_libraries(redis-tests-hiredis PRIVATE PkgConfig::HIREDIS PkgConfig::LIBEVENT)
add_custom_target(redis-tests-cloud-volume ALL)  # makes the program of bench/ a part of redis-tests/all
add_dependencies(redis-tests-cloud-volume capstan-cloud-volume)

if(NOT CAPSTAN_SANITIZE)  # a preloaded library would come before the sanitizer's
  set(CMAKE_LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
  add_library(redis-tests-fsync-faults SHARED fsync_faults.cc)
  add_library(redis-tests-clock-skew SHARED clock_skew.cc)
  add_library(redis-tests-other-machine SHARED other_machine.cc)
endif()
