add_library(capstan-base check.cc)  # an object of its own, which the simulators replace
capstan_unity_group(capstan-base all background_free.cc clock.cc hash.cc number_text.cc result.cc shared_bytes.cc
    slot.cc text_file.cc)
target_link_libraries(capstan-base PUBLIC PkgConfig::XXHASH)
capstan_tests(base
    BATCH bytes_test.cc extended_float_test.cc hlc_test.cc number_text_test.cc result_test.cc slot_test.cc
          hash_test.cc link_speed_test.cc progress_pacer_test.cc shared_bytes_test.cc)
