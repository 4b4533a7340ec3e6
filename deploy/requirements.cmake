# Checks the compiler and finds the libraries, and stops with one list of everything that is missing or unsuitable.
# docs/reference/deployment.md lists the same requirements. The minimum versions are the oldest release series that is
# tested.
set(unmet "")

# require_version(name debian-package found minimum [below]): `found` is empty if the library is missing.
macro(require_version name package found minimum)
  set(wanted "${name} ${minimum} or later")
  if(${ARGC} GREATER 4)
    set(wanted "${name} ${minimum} or later, but below ${ARGV4}")
  endif()
  if("${minimum}" STREQUAL 0)
    set(wanted "${name}")
  endif()
  if("${found}" STREQUAL "")
    list(APPEND unmet "${wanted} (Debian: ${package}): not found")
  elseif("${found}" VERSION_LESS "${minimum}" OR (${ARGC} GREATER 4 AND "${found}" VERSION_GREATER_EQUAL "${ARGV4}"))
    list(APPEND unmet "${wanted} (Debian: ${package}): found ${found}")
  endif()
endmacro()

# require_module(target pkg-config-module name debian-package minimum [below]) defines PkgConfig::<target>.
macro(require_module target module name package)
  set(unmet_before "${unmet}")
  pkg_check_modules(${target} QUIET IMPORTED_TARGET ${module})
  require_version("${name}" ${package} "${${target}_VERSION}" ${ARGN})
  if(NOT unmet STREQUAL unmet_before)
    unset(${target}_FOUND CACHE)  # the next run looks again
  endif()
endmacro()

# require_library(variable library debian-package) is for those whose pkg-config files are of no use.
macro(require_library variable library package)
  find_library(${variable} ${library})
  if(NOT ${variable})
    require_version(lib${library} ${package} "" 0)
  endif()
endmacro()

macro(require_package config name package minimum)
  find_package(${config} CONFIG QUIET ${ARGN})
  if(NOT ${config}_FOUND)
    set(${config}_VERSION "")
  endif()
  require_version("${name}" ${package} "${${config}_VERSION}" ${minimum})
endmacro()

if(NOT CMAKE_SYSTEM_NAME STREQUAL Linux OR NOT CMAKE_SYSTEM_PROCESSOR MATCHES "^(x86_64|aarch64)$"
   OR NOT CMAKE_SIZEOF_VOID_P EQUAL 8)
  list(APPEND unmet "64-bit Linux on x86-64 or ARM64: found ${CMAKE_SYSTEM_NAME} on ${CMAKE_SYSTEM_PROCESSOR}")
endif()
# GXX is the GCC whose standard library the programs use, also if Clang compiles them.
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  set(GXX ${CMAKE_CXX_COMPILER})
else()
  set(GXX g++)
endif()
execute_process(COMMAND ${GXX} -dumpfullversion OUTPUT_VARIABLE gcc_version OUTPUT_STRIP_TRAILING_WHITESPACE)
if(NOT gcc_version VERSION_GREATER_EQUAL 16)
  list(APPEND unmet "GCC 16 or later: ${GXX} has the version \"${gcc_version}\"")
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL Clang)
  require_version(Clang clang-22 "${CMAKE_CXX_COMPILER_VERSION}" 22)
elseif(NOT CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  list(APPEND unmet "GCC or Clang: found ${CMAKE_CXX_COMPILER_ID}")
endif()

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)

# Previews of LMDB 1.0 call themselves 0.9.90.
require_module(LMDB lmdb LMDB liblmdb-dev 0.9.24 0.9.90)
if(LMDB_VERSION VERSION_GREATER_EQUAL 0.9.90)
  list(APPEND unmet "  LMDB 1.0 has another file format, which Capstan cannot read")
endif()
require_module(XXHASH libxxhash xxHash libxxhash-dev 0.8)
require_module(LZ4 liblz4 LZ4 liblz4-dev 1.9)
require_module(LZF liblzf liblzf liblzf-dev 3.6)
require_module(JEMALLOC jemalloc jemalloc libjemalloc-dev 5.3)
require_library(RE2_LIBRARY re2 libre2-dev)  # pkg-config needs half a minute for its dependencies on Abseil
require_module(OPENSSL openssl OpenSSL libssl-dev 3.0)
require_module(LIBEVENT libevent_core libevent libevent-dev 2.1.12)
require_module(EVHTTP libevent_extra "libevent's HTTP client" libevent-dev 0)
require_module(EVTLS libevent_openssl "libevent's OpenSSL support" libevent-dev 0)
# Lua's C++ build raises errors as exceptions. The modules' pkg-config files would link its C build as well.
require_module(LUA lua5.1-c++ "Lua 5.1, compiled as C++" liblua5.1-0-dev 0)
require_library(LUA_CJSON lua5.1-cjson lua-cjson-dev)
require_library(LUA_BITOP lua5.1-bitop lua-bitop-dev)
require_package(absl Abseil libabsl-dev 20220623)
require_package(fmt fmt libfmt-dev 9.1)
if(fmt_FOUND)  # spdlog's own configuration stops without it
  require_package(spdlog spdlog libspdlog-dev 1.10)
endif()
require_package(nlohmann_json nlohmann-json nlohmann-json3-dev 3.11)
require_library(SIMDJSON_LIBRARY simdjson libsimdjson-dev)
require_package(Boost Boost.Beast libboost-dev 1.74)

if(CAPSTAN_TOOLS)
  require_package(CLI11 CLI11 libcli11-dev 2.1)
  require_module(CURL libcurl libcurl libcurl4-openssl-dev 7.88)
  require_module(PUGIXML pugixml pugixml libpugixml-dev 1.13)
  require_module(ZLIB zlib zlib zlib1g-dev 1.2.11)
  require_module(ZSTD libzstd zstd libzstd-dev 1.5)
endif()

if(CAPSTAN_TESTS)
  require_package(Boost Boost.Test libboost-test-dev 1.74 COMPONENTS unit_test_framework)
  require_module(HIREDIS hiredis hiredis libhiredis-dev 0.14)
  require_module(FUSE fuse3 libfuse libfuse3-dev 3.14)
elseif(CAPSTAN_TOOLS)  # optional, because only `bench large` and the large soak need it
  pkg_check_modules(FUSE QUIET IMPORTED_TARGET fuse3>=3.14)
endif()

if(unmet)
  list(JOIN unmet "\n  " unmet)
  message(FATAL_ERROR "Capstan needs:\n  ${unmet}\n")
endif()
