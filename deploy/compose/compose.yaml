# Three nodes with Prometheus, Grafana and Jaeger, for `docker compose` and `docker stack deploy`.
# See docs/reference/deployment.md.
x-node: &node
  image: ${IMAGE:-capstan:0.8.0}
  environment:
    CLUSTER_INITIAL_NODES: n1 n2 n3
    CAPSTAN_SHARDS: "${SHARDS:-3}"
    CAPSTAN_REDIRECT_PORT: "7379"
    CAPSTAN_REQUIREPASS_FILE: /run/secrets/password
    CAPSTAN_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
    CAPSTAN_TRACE_ENDPOINT: http://jaeger:4318
  secrets: [password, cluster-secret]
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 5m

x-deploy: &deploy
  # Nodes connect to each other directly, without a virtual address.
  endpoint_mode: dnsrr
  # A node sizes its cache by this limit.
  resources:
    limits: {memory: 2G}

# Volumes are local to a machine, so Swarm must keep each service on the machine with its label.
services:
  n1:
    <<: *node
    hostname: n1
    volumes: ["n1:/data"]
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.capstan.n1 == true]}

  n2:
    <<: *node
    hostname: n2
    volumes: ["n2:/data"]
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.capstan.n2 == true]}

  n3:
    <<: *node
    hostname: n3
    volumes: ["n3:/data"]
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.capstan.n3 == true]}

  prometheus:
    image: prom/prometheus:v2.53.0
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
      - {source: alerts, target: /etc/prometheus/alerts.yml}
    secrets: [password]
    volumes: ["prometheus:/prometheus"]
    deploy: &monitoring
      placement: {constraints: [node.labels.capstan.monitoring == true]}

  grafana:
    image: grafana/grafana:11.6.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
      CAPSTAN_DASHBOARDS: /etc/grafana/dashboards
      CAPSTAN_PROMETHEUS_URL: http://prometheus:9090
    configs:
      - {source: datasource, target: /etc/grafana/provisioning/datasources/prometheus.yml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/capstan.yml}
      - {source: kvstore-cap, target: /etc/grafana/dashboards/kvstore-cap.json}
      - {source: kvstore-consistency, target: /etc/grafana/dashboards/kvstore-consistency.json}
      - {source: kvstore-performance, target: /etc/grafana/dashboards/kvstore-performance.json}
    secrets: [grafana-password]
    volumes: ["grafana:/var/lib/grafana"]
    deploy: *monitoring

  jaeger:
    image: jaegertracing/all-in-one:1.57
    environment:
      COLLECTOR_OTLP_HTTP_HOST_PORT: 0.0.0.0:4318
      MEMORY_MAX_TRACES: "100000"

networks:
  default: {attachable: true}

volumes: {n1: {}, n2: {}, n3: {}, prometheus: {}, grafana: {}}

secrets:
  password: {file: secrets/password}
  cluster-secret: {file: secrets/cluster-secret}
  grafana-password: {file: secrets/grafana-password}

configs:
  prometheus: {file: prometheus.yml}
  alerts: {file: ../prometheus/alerts.yml}
  datasource: {file: ../grafana/provisioning/datasources/prometheus.yml}
  dashboards: {file: ../grafana/provisioning/dashboards/capstan.yml}
  kvstore-cap: {file: ../grafana/dashboards/kvstore-cap.json}
  kvstore-consistency: {file: ../grafana/dashboards/kvstore-consistency.json}
  kvstore-performance: {file: ../grafana/dashboards/kvstore-performance.json}
