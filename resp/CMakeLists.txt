add_library(capstan-resp)
capstan_unity_group(capstan-resp all glob.cc inline.cc number.cc output_buffer.cc parser.cc reply.cc writer.cc)
target_link_libraries(capstan-resp PUBLIC capstan-base)
capstan_tests(resp QUICK NO_CLOCK parser_fuzz_test.cc parser_test.cc reply_test.cc writer_test.cc
    BATCH glob_test.cc number_test.cc)
if(CAPSTAN_TESTS)
  target_sources(resp-tests PRIVATE parser_fuzz.cc)
endif()

# cmake -DCAPSTAN_FUZZ=ON -DCMAKE_CXX_COMPILER=clang++-22 …; then bin/resp-parser-fuzz [corpus] [-max_total_time=60]
if(CAPSTAN_FUZZ)
  add_executable(resp-parser-fuzz parser_fuzz.cc glob.cc inline.cc number.cc parser.cc reply.cc)
  target_link_libraries(resp-parser-fuzz PRIVATE capstan-base)
  target_compile_options(resp-parser-fuzz PRIVATE -fsanitize=fuzzer,address,undefined)
  target_link_options(resp-parser-fuzz PRIVATE -fsanitize=fuzzer,address,undefined)
endif()
