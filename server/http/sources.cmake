# The libraries and embedded files of the HTTP API. Included by server/CMakeLists.txt.
target_sources(capstan-server-admin PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/http_assets.cc)
target_link_libraries(capstan-server-admin PRIVATE nlohmann_json::nlohmann_json)
target_link_libraries(${commands_target} PRIVATE nlohmann_json::nlohmann_json)
# Linking Boost::headers would define a macro in all batches, which their precompiled header lacks.
target_include_directories(${commands_target} SYSTEM PRIVATE
    $<TARGET_PROPERTY:Boost::headers,INTERFACE_INCLUDE_DIRECTORIES>)
target_link_libraries(capstan-server PUBLIC PkgConfig::EVHTTP PkgConfig::EVTLS PkgConfig::OPENSSL
    absl::strings absl::time PRIVATE ${SIMDJSON_LIBRARY})

# Generates the definition of http/assets.h.
set(assets "")
set(console ${CMAKE_CURRENT_LIST_DIR}/console)
file(GLOB_RECURSE console_files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_LIST_DIR}
     ${console}/*.html ${console}/*.css ${console}/*.js)
foreach(path ${console_files} openapi.yaml)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/${path})
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${path} content)
  string(APPEND assets "  if (path == \"/${path}\") return R\"asset(${content})asset\";\n")
endforeach()
file(CONFIGURE OUTPUT http_assets.cc @ONLY CONTENT [[
#include "server/http/assets.h"
std::string_view capstan::http::find_asset(std::string_view path) {
@assets@  return {};
}
]])
