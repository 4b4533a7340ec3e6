# The parts of the black-box suites that cannot be Python; the suites start them.
pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET hiredis)
pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent)

add_executable(redis-tests-hiredis hiredis_client.cc)
target_link_libraries(redis-tests-hiredis PRIVATE PkgConfig::HIREDIS PkgConfig::LIBEVENT)

if(NOT CAPSTAN_SANITIZE)  # a preloaded library would come before the sanitizer's
  add_library(redis-tests-fsync-faults SHARED fsync_faults.cc)
  set_target_properties(redis-tests-fsync-faults PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
endif()

if(NOT CAPSTAN_SANITIZE)
  add_library(redis-tests-clock-skew SHARED clock_skew.cc)
  set_target_properties(redis-tests-clock-skew PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
endif()
