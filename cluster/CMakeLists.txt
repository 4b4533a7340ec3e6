pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent_core)
find_package(OpenSSL REQUIRED)
add_library(capstan-cluster)
capstan_batch(capstan-cluster links address.cc guest_call.cc handshake.cc link.cc link_health.cc links.cc listener.cc
    keepalive_thread.cc loop_monitor.cc)
capstan_batch(capstan-cluster links relay.cc tunnel.cc)
capstan_batch(capstan-cluster gossip swim.cc swim_message.cc)
capstan_batch(capstan-cluster wire channel.cc message_codec.cc tls_context.cc)
capstan_batch(capstan-cluster founding founding.cc membership_planner.cc version_negotiation.cc)
target_sources(capstan-cluster PRIVATE run_history.cc)
capstan_batch(capstan-cluster placement nodes.cc placement_policy.cc replica_placement.cc ring.cc)
capstan_batch(capstan-cluster map cluster_map.cc map_changes.cc move_planner.cc)
target_link_libraries(capstan-cluster PUBLIC capstan-consensus capstan-resp capstan-base absl::flat_hash_map
    PkgConfig::LIBEVENT Threads::Threads PRIVATE OpenSSL::SSL OpenSSL::Crypto)
capstan_tests(cluster handshake_test.cc link_test.cc links_test.cc tls_context_test.cc
    BATCH link_health_test.cc swim_test.cc
    BATCH address_test.cc channel_test.cc membership_planner_test.cc message_codec_test.cc replica_placement_test.cc
          ring_test.cc run_history_test.cc version_negotiation_test.cc
    BATCH founding_test.cc map_changes_test.cc nodes_test.cc)
