apiVersion: 1
datasources:
  - name: Prometheus
    uid: capstan-prometheus
    type: prometheus
    access: proxy
    url: $CAPSTAN_PROMETHEUS_URL
    isDefault: true
    jsonData:
      timeInterval: 5s
