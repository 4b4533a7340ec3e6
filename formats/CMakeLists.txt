add_library(capstan-formats)
capstan_batch(capstan-formats json)
capstan_batch(capstan-formats rdb)
capstan_batch(capstan-formats feed)
capstan_batch(capstan-formats bloom)
capstan_batch(capstan-formats protocol)
capstan_mutable_sources(capstan-formats json/editor.cc)
target_link_libraries(capstan-formats PUBLIC capstan-quorum capstan-resp capstan-base absl::btree absl::flat_hash_map
    PRIVATE PkgConfig::LZF ${RE2_LIBRARY} absl::base)

# What it compares with lies in the source tree.
set_source_files_properties(protocol/error_table_test.cc PROPERTIES
    COMPILE_DEFINITIONS CAPSTAN_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
capstan_tests(formats protocol/error_table_test.cc
    BATCH json/editor_test.cc json/lru_cache_test.cc json/strings_test.cc)
