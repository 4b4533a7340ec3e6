# Scrapes the three nodes of `./capstan up`. See docs/reference/monitoring.md.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  # The dashboards and the alerts select this job name.
  - job_name: capstan
    # With requirepass:
    # authorization: {credentials_file: /etc/prometheus/capstan-password}
    static_configs:
      - targets: ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"]
