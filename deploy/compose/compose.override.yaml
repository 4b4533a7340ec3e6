# `docker compose` adds this file by itself. Do not give it to Swarm, which would publish the ports on every address.
name: capstan
services:
  n1:
    # The host cannot resolve the nodes' names, but reaches their addresses.
    environment: &announce {ANNOUNCE: "${ANNOUNCE:-address}"}
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:8081:8080"]
    restart: unless-stopped
  n2:
    environment: *announce
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:8082:8080"]
    restart: unless-stopped
  n3:
    environment: *announce
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:8083:8080"]
    restart: unless-stopped
  # Only for `docker compose run`.
  admin:
    profiles: [tools]
    image: ${IMAGE:-capstan:0.8.0}
    entrypoint: [capstan-entrypoint, capstan-admin, --host, n1]
    environment: {CAPSTAN_REQUIREPASS_FILE: /run/secrets/password, TMPDIR: /tmp}
    secrets: [password]
    volumes: ["./backups:/backups"]
    cap_drop: [ALL]
  prometheus:
    ports: ["127.0.0.1:9090:9090"]
    restart: unless-stopped
  grafana:
    ports: ["127.0.0.1:3000:3000"]
    restart: unless-stopped
  jaeger:
    ports: ["127.0.0.1:16686:16686"]
    restart: unless-stopped
