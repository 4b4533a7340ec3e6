# Each top-level folder is a library, and its subfolders are its compile batches. docs/internals/architecture.md says
# which folder may include which, and `./capstan tidy` checks that.
cmake_minimum_required(VERSION 4.4)
file(STRINGS base/version.h version REGEX kCapstanVersion)
string(REGEX MATCH "[0-9]+[.][0-9]+[.][0-9]+" version "${version}")
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS base/version.h)
project(capstan VERSION ${version} LANGUAGES C CXX)

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and a file that is scanned cannot join a unity batch
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()

option(CAPSTAN_TESTS "build the tests, which need the tools" ON)
option(CAPSTAN_TOOLS "build capstan-admin, capstan-inspect and capstan-bench" ON)
option(CAPSTAN_WERROR "treat warnings as errors" OFF)
option(CAPSTAN_FUZZ "build the fuzz targets (clang only)" OFF)
set(CAPSTAN_SANITIZE "" CACHE STRING "sanitizers to build with: address,undefined or thread; empty for none")
set(CAPSTAN_PROFILE "" CACHE STRING "step of GCC's profile-guided optimisation: generate or use; empty for none")
if(CAPSTAN_TESTS AND NOT CAPSTAN_TOOLS)
  message(FATAL_ERROR "CAPSTAN_TOOLS=OFF needs CAPSTAN_TESTS=OFF")
endif()
include(deploy/requirements.cmake)
include(deploy/standard_library.cmake)

find_program(CCACHE ccache)
if(CCACHE AND NOT CAPSTAN_PROFILE STREQUAL use)  # what it wants to be told before it remembers anything that uses a precompiled header
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_DEPEND=1 ${CCACHE})
endif()
include(deploy/compiler_memory.cmake)
list(PREPEND CMAKE_CXX_COMPILER_LAUNCHER ${fast_memory})

# CHECK stays on in every build; NDEBUG only silences the libraries' own asserts. Debug information would slow down the
# build, and backtraces and profiles need only symbols and frame pointers.
set(CMAKE_CXX_FLAGS_RELEASE "-O3 -DNDEBUG")
add_compile_options(-Wall -Wextra -Wshadow -Wnon-virtual-dtor -Wno-missing-field-initializers -fno-omit-frame-pointer)
add_compile_options(-fno-plt)  # saves a jump in each call of memcpy() and malloc()
add_compile_options(-Wno-cpp)  # Debian's Abseil includes <ciso646>, which has a #warning
# Abseil's assertions, which NDEBUG removes, use uintptr_t without including a header for it.
add_compile_options("$<$<NOT:$<CONFIG:Release>>:SHELL:-include stdint.h>")
# ARM's defaults differ from x86-64's, and replicas on both must compute the same results.
add_compile_options(-fsigned-char -ffp-contract=off)
if(CAPSTAN_WERROR)
  add_compile_options(-Werror)
endif()
include(CheckLinkerFlag)
check_linker_flag(CXX -fuse-ld=mold HAVE_MOLD)
if(HAVE_MOLD)
  add_link_options(-fuse-ld=mold)
  # The linker keeps the first copy of an inline function, and the tests' copies are unoptimised. With the libraries
  # first, an order that mold accepts, the simulations take half the time.
  string(REGEX REPLACE "<OBJECTS>(.*)<LINK_LIBRARIES>" "<LINK_LIBRARIES>\\1<OBJECTS>" CMAKE_CXX_LINK_EXECUTABLE
         "${CMAKE_CXX_LINK_EXECUTABLE}")
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  add_compile_options(-Wzero-as-null-pointer-constant)
  add_compile_options(--param=ggc-min-heapsize=1048576)  # the compiler collects its garbage only above 1 GiB
  # It copies views that were just written with loads that wait for both stores: some 5 % of a command.
  add_compile_options(-fno-tree-slp-vectorize)
  if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
    # Its "rep stos" takes longer to begin than a few hundred bytes take to fill: another 4 %.
    add_compile_options(-mmemset-strategy=vector_loop:512:noalign,libcall:-1:noalign)
  endif()
  # False alarms in inlined strings and vectors, and after guessing the target of a virtual call.
  add_compile_options(-Wno-maybe-uninitialized -Wno-array-bounds)
  add_compile_options(-Wno-subobject-linkage)  # it takes the files of a unity batch for headers
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_compile_options("SHELL:-Xclang -fno-pch-timestamp")  # for ccache
endif()
if(CAPSTAN_SANITIZE)
  add_compile_options(-fsanitize=${CAPSTAN_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${CAPSTAN_SANITIZE})
endif()
if(CAPSTAN_SANITIZE MATCHES address)
  add_compile_definitions(_GLIBCXX_ASSERTIONS)  # ASan misses an index that stays within a container's capacity
endif()
if(CAPSTAN_PROFILE AND NOT CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  message(FATAL_ERROR "profile-guided optimisation needs GCC")
elseif(CAPSTAN_PROFILE STREQUAL generate)
  add_compile_options(-fprofile-generate)
  add_link_options(-fprofile-generate)
elseif(CAPSTAN_PROFILE STREQUAL use)
  # Threads race on the counters, which needs the correction. Code that the training skips is optimised as usual.
  add_compile_options(-fprofile-use -fprofile-correction -fprofile-partial-training -Wno-missing-profile)
  # GCC can give a few functions another control flow than in the instrumented build. They go without a profile.
  add_compile_options(-Wno-error=coverage-mismatch)
  set(CMAKE_INTERPROCEDURAL_OPTIMIZATION ON)
  add_link_options(-Wno-stringop-overflow -Wno-stringop-overread)  # false alarms in inlined strings
elseif(CAPSTAN_PROFILE)
  message(FATAL_ERROR "CAPSTAN_PROFILE must be generate, use or empty")
endif()
if(CAPSTAN_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link)
  add_link_options(-fsanitize=fuzzer-no-link)
endif()
include_directories(${CMAKE_SOURCE_DIR})

enable_testing()

# This precompiled header has no project header, so editing one rebuilds just the files that include it.
set(THIRD_PARTY_HEADERS <algorithm> <array> <atomic> <charconv> <cmath> <condition_variable> <deque> <expected>
    <functional> <map> <memory> <mutex> <optional> <set> <span> <string> <string_view> <thread> <variant> <vector>
    <absl/container/btree_set.h> <absl/container/flat_hash_map.h> <absl/container/flat_hash_set.h>
    <absl/container/inlined_vector.h> <absl/functional/function_ref.h>)
file(CONFIGURE OUTPUT empty.cc CONTENT "")
add_library(precompiled OBJECT ${CMAKE_BINARY_DIR}/empty.cc)
target_precompile_headers(precompiled PRIVATE ${THIRD_PARTY_HEADERS})

# Adds sources that compile as one unity batch, so their file-local names must differ.
function(capstan_unity_group target group)
  target_sources(${target} PRIVATE ${ARGN})
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  set_source_files_properties(${ARGN} PROPERTIES UNITY_GROUP ${group})
endfunction()

# capstan_batch(target folder…): adds the sources of these folders, without tests and subfolders, as one unity batch.
function(capstan_batch target folder)
  set(patterns ${folder} ${ARGN})
  list(TRANSFORM patterns APPEND /*.cc)
  file(GLOB sources CONFIGURE_DEPENDS ${patterns})
  list(FILTER sources EXCLUDE REGEX "_test[.]cc$")
  string(MAKE_C_IDENTIFIER ${folder} group)
  capstan_unity_group(${target} ${group} ${sources})
endfunction()

# capstan_mutable_sources(library source…): these sources of the library call is_mutant() (base/mutant.h). They become a
# batch of their own, which the objects of library-mutants replace in a test executable. Call it after capstan_batch().
function(capstan_mutable_sources library)
  set_source_files_properties(${ARGN} PROPERTIES UNITY_GROUP protocols)
  if(CAPSTAN_TESTS)
    add_library(${library}-mutants OBJECT)
    capstan_unity_group(${library}-mutants protocols ${ARGN})
    target_compile_definitions(${library}-mutants PRIVATE CAPSTAN_TESTING)
    target_compile_options(${library}-mutants PRIVATE $<$<CONFIG:Release>:-O1>)
    target_link_libraries(${library}-mutants PRIVATE ${library})
  endif()
endfunction()

if(CAPSTAN_TESTS)
  add_library(test-options INTERFACE)
  target_link_libraries(test-options INTERFACE Boost::unit_test_framework)
  target_compile_definitions(test-options INTERFACE BOOST_TEST_DYN_LINK CAPSTAN_TESTING)
  # Optimising what BOOST_TEST expands to would take most of the build.
  target_compile_options(test-options INTERFACE -O0)
  if(CAPSTAN_SANITIZE)
    target_compile_definitions(test-options INTERFACE CAPSTAN_SANITIZED)  # long runs are shorter
  endif()
  add_library(precompiled-for-tests OBJECT ${CMAKE_BINARY_DIR}/empty.cc)
  target_precompile_headers(precompiled-for-tests PRIVATE ${THIRD_PARTY_HEADERS} <boost/test/unit_test.hpp>)
  target_link_libraries(precompiled-for-tests PRIVATE test-options)
  file(CONFIGURE OUTPUT test_main.cc CONTENT "#define BOOST_TEST_MODULE capstan\n#include <boost/test/unit_test.hpp>\n")
  add_library(test-main OBJECT ${CMAKE_BINARY_DIR}/test_main.cc)
  target_link_libraries(test-main PRIVATE test-options)
endif()

# capstan_tests(library [QUICK] [NO_CLOCK] x_test.cc …): one Boost.Test executable per library, and one CTest entry
# folder/x_test per test file. The word BATCH begins a unity batch; files before the first one compile alone.
# A test has its library as a label. Two words give all tests of the library a further label:
#   QUICK     "quick": `./capstan test` runs them without --all.
#   NO_CLOCK  "no-clock": they never read the real clock, so they may run in the CPU time that other tests leave.
add_custom_target(unit-tests)
function(capstan_tests library)
  if(NOT CAPSTAN_TESTS)
    return()
  endif()
  cmake_parse_arguments(PARSE_ARGV 1 arg "QUICK;NO_CLOCK" "" "")
  set(labels ${library})
  if(arg_QUICK)
    list(APPEND labels quick)
  endif()
  if(arg_NO_CLOCK)
    list(APPEND labels no-clock)
  endif()
  set(target ${library}-tests)
  get_filename_component(folder ${CMAKE_CURRENT_SOURCE_DIR} NAME)
  add_executable(${target} $<TARGET_OBJECTS:test-main>)
  target_precompile_headers(${target} REUSE_FROM precompiled-for-tests)
  target_link_libraries(${target} PRIVATE capstan-${library} test-options)
  # There are no threads in these, and ThreadSanitizer is slow. It watches the server's threads in whole servers.
  set(left_out FALSE)
  if(CAPSTAN_SANITIZE STREQUAL thread AND folder MATCHES "^(resp|consensus|quorum|formats|server|tools|simulation)$")
    set(left_out TRUE)
  else()
    add_dependencies(unit-tests ${target})
  endif()
  set(batch 0)
  foreach(source ${arg_UNPARSED_ARGUMENTS})
    if(source STREQUAL BATCH)
      math(EXPR batch "${batch} + 1")
      continue()
    elseif(batch EQUAL 0)
      target_sources(${target} PRIVATE ${source})
    else()
      capstan_unity_group(${target} ${batch} ${source})
    endif()
    get_filename_component(suite ${source} NAME_WE)
    # Each x_test.cc holds exactly one BOOST_AUTO_TEST_SUITE(x_test).
    add_test(NAME ${folder}/${suite} COMMAND ${target} --run_test=${suite} --log_level=test_suite --color_output=no)
    set_tests_properties(${folder}/${suite} PROPERTIES DISABLED ${left_out} LABELS "${labels}")
    if(suite MATCHES simulation)  # the longest tests start first, so that no core idles at the end
      set_tests_properties(${folder}/${suite} PROPERTIES COST 1000)
    endif()
  endforeach()
endfunction()

foreach(folder base resp consensus quorum lmdb-store cluster formats server)
  add_subdirectory(${folder})
endforeach()
if(CAPSTAN_TOOLS)
  add_subdirectory(tools)
  add_subdirectory(bench)
  include(deploy/install.cmake)
else()
  install(CODE [[message(FATAL_ERROR "installing needs the tools: run `./capstan build`, or set CAPSTAN_TOOLS=ON")]])
endif()
if(CAPSTAN_TESTS)
  add_subdirectory(simulation)
  add_subdirectory(redis-tests)
endif()
foreach(library consensus consensus-testing quorum quorum-testing lmdb-store lmdb-store-testing cluster)
  if(TARGET capstan-${library})
    target_precompile_headers(capstan-${library} REUSE_FROM precompiled)
  endif()
endforeach()
