# The RDB format, and the commands and tools that use it. Included by server/CMakeLists.txt.
pkg_check_modules(LZF REQUIRED IMPORTED_TARGET liblzf)
add_library(capstan-rdb)
capstan_batch(capstan-rdb format rdb/checksum.cc rdb/file_reader.cc rdb/input.cc rdb/packed.cc rdb/stream_reader.cc
    rdb/value_reader.cc)
target_link_libraries(capstan-rdb PUBLIC capstan-resp capstan-base PRIVATE PkgConfig::LZF)

capstan_batch(capstan-server-admin migration commands/data/dump.cc commands/data/restored_value.cc
    commands/data/value_dump.cc commands/admin/migrate.cc commands/admin/shard_job.cc commands/admin/sync.cc
    node/import_hint.cc)
target_link_libraries(capstan-server PUBLIC capstan-rdb)

# The work per key is a library, because capstan-admin itself is not optimised.
add_library(capstan-import)
capstan_batch(capstan-import import tools/expiry_hold.cc tools/rdb_file.cc tools/rdb_loader.cc tools/resp_socket.cc
    tools/write_pipeline.cc)
target_link_libraries(capstan-import PUBLIC capstan-rdb)
capstan_batch(capstan-admin tool tools/export.cc tools/import.cc tools/redis_source.cc)
target_link_libraries(capstan-admin PRIVATE capstan-import)
