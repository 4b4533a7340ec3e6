pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET hiredis)
find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
add_executable(capstan-admin)
capstan_batch(capstan-admin admin admin_main.cc key.cc leave.cc move_watcher.cc output.cc rebalance.cc repair.cc
    selftest.cc server_connection.cc status.cc)
# The tool waits for the network, and optimising CLI11 and nlohmann-json would dominate its build.
target_compile_options(capstan-admin PRIVATE -O0)
target_link_libraries(capstan-admin PRIVATE capstan-base PkgConfig::HIREDIS CLI11::CLI11 nlohmann_json::nlohmann_json)
