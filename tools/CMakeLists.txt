add_executable(capstan-inspect)
capstan_batch(capstan-inspect inspect)
target_compile_options(capstan-inspect PRIVATE $<$<CONFIG:Release>:-O1>)
target_link_libraries(capstan-inspect PRIVATE capstan-server)

# The work per key is in a library, because capstan-admin itself is not optimised.
add_library(capstan-tools)
capstan_batch(capstan-tools compare rdb_export)
capstan_batch(capstan-tools backup)
capstan_batch(capstan-tools export)
capstan_batch(capstan-tools init)
capstan_batch(capstan-tools import connection)
target_compile_options(capstan-tools PRIVATE $<$<CONFIG:Release>:-O1>)
if(CAPSTAN_SANITIZE)
  target_compile_options(capstan-tools PRIVATE -O0)
endif()
target_link_libraries(capstan-tools PUBLIC capstan-formats capstan-cluster absl::flat_hash_set absl::str_format
    nlohmann_json::nlohmann_json Threads::Threads PRIVATE PkgConfig::CURL PkgConfig::OPENSSL PkgConfig::PUGIXML
    ${RE2_LIBRARY} PkgConfig::ZLIB PkgConfig::ZSTD absl::strings absl::time)

# Optimising CLI11 and nlohmann-json would dominate the build.
add_executable(capstan-admin)
capstan_batch(capstan-admin commands commands/backup commands/cluster commands/common commands/migration)
target_compile_options(capstan-admin PRIVATE -O0)
target_link_libraries(capstan-admin PRIVATE capstan-tools CLI11::CLI11)

capstan_tests(tools
    BATCH backup/catalog_test.cc backup/flush_tracker_test.cc backup/restored_size_test.cc backup/feed_cut_test.cc
          backup/aws_roles_test.cc)
if(CAPSTAN_TESTS)
  target_link_libraries(tools-tests PRIVATE capstan-lmdb-store-testing)
endif()
