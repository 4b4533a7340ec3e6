add_library(capstan-cluster)
capstan_batch(capstan-cluster map)
capstan_batch(capstan-cluster net)
capstan_batch(capstan-cluster membership)
capstan_mutable_sources(capstan-cluster map/move_planner.cc)
target_link_libraries(capstan-cluster PUBLIC capstan-consensus capstan-resp capstan-base absl::flat_hash_map
    PkgConfig::LIBEVENT Threads::Threads PRIVATE PkgConfig::OPENSSL)
capstan_tests(cluster net/handshake_test.cc net/link_test.cc net/links_test.cc net/tls_context_test.cc
    BATCH net/link_health_test.cc membership/swim_test.cc net/outgoing_bytes_test.cc
    BATCH net/address_test.cc net/channel_test.cc membership/membership_planner_test.cc net/message_codec_test.cc
          map/replica_placement_test.cc map/ring_test.cc membership/run_history_test.cc
          membership/version_negotiation_test.cc membership/clock_vote_test.cc
    BATCH membership/founding_test.cc membership/map_changes_test.cc map/nodes_test.cc map/slot_table_test.cc
          map/shard_layout_test.cc map/even_placement_test.cc)
