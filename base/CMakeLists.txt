add_library(capstan-base)
capstan_batch(capstan-base .)
target_link_libraries(capstan-base PUBLIC PkgConfig::XXHASH)
capstan_tests(base
    BATCH bytes_test.cc extended_float_test.cc hlc_test.cc number_text_test.cc result_test.cc slot_test.cc)
