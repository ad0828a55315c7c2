# Three nodes with certificates, a market to trade on, the page, Prometheus and Grafana, on one machine:
#
#   docker compose --file ops/compose.yaml up
#
# The page is at http://127.0.0.1:8080, Prometheus at http://127.0.0.1:9090, and Grafana at http://127.0.0.1:3000.
# A cluster that has to survive the loss of a machine needs three machines: see docs/guides/deployment.md.

name: matchengine

x-matchengine: &matchengine
  image: matchengine
  # The service "certificates" builds it. An image of this name in a registry is not ours.
  pull_policy: never

x-node: &node
  <<: *matchengine
  depends_on: {certificates: {condition: service_completed_successfully}}
  # A node exits with 0 when the machine shuts down, so "on-failure" would not start it after the reboot.
  restart: unless-stopped
  stop_grace_period: 30s

services:
  certificates:
    <<: *matchengine
    # Only here: services build side by side, and two builds of one tag can fail with "already exists".
    build: {context: .., dockerfile: ops/Containerfile}
    entrypoint: ["sh", "-ec"]
    # Each for itself, because an earlier start may have been interrupted. These files are written last.
    command: ["test -e ca.key || matchengine cert ca --dir .; test -e node1/tls.crt || matchengine cert node node1 --dir .; test -e node2/tls.crt || matchengine cert node node2 --dir .; test -e node3/tls.crt || matchengine cert node node3 --dir .; test -e operator/tls.crt || matchengine cert client operator --role admin --dir .; test -e web/tls.crt || matchengine cert client web --role trader --dir ."]
    working_dir: /certs
    # Only this service sees the key of the authority. Each of the others sees its own key.
    volumes: ["certificates:/certs", "node1-tls:/certs/node1", "node2-tls:/certs/node2", "node3-tls:/certs/node3", "operator-tls:/certs/operator", "web-tls:/certs/web"]

  # With --join, a node whose volume is empty becomes a new member, and never founds a cluster by itself.
  node1:
    <<: *node
    command: ["node", "--id", "node1", "--address", "node1:50051", "--data-dir", "/data/node1", "--metrics", "0.0.0.0:9101", "--tls", "/certs/node1", "--join", "node1:50051,node2:50051,node3:50051"]
    volumes: ["node1-tls:/certs/node1:ro", "node1:/data"]
  node2:
    <<: *node
    command: ["node", "--id", "node2", "--address", "node2:50051", "--data-dir", "/data/node2", "--metrics", "0.0.0.0:9101", "--tls", "/certs/node2", "--join", "node1:50051,node2:50051,node3:50051"]
    volumes: ["node2-tls:/certs/node2:ro", "node2:/data"]
  node3:
    <<: *node
    command: ["node", "--id", "node3", "--address", "node3:50051", "--data-dir", "/data/node3", "--metrics", "0.0.0.0:9101", "--tls", "/certs/node3", "--join", "node1:50051,node2:50051,node3:50051"]
    volumes: ["node3-tls:/certs/node3:ro", "node3:/data"]

  # Founds the cluster if no node has data, grants accounts to the gateway, and adds an instrument.
  # To do so again changes nothing.
  setup:
    <<: *matchengine
    depends_on: [node1, node2, node3]
    restart: on-failure
    entrypoint: ["sh", "-ec"]
    command: ["matchengine cluster init && matchengine access grant web 1-1000 && { matchengine instrument list | grep -q ACME || matchengine instrument add ACME --tick 0.01 --lot 1; }"]
    environment: {MATCHENGINE_ADDRESSES: "node1:50051,node2:50051,node3:50051", MATCHENGINE_TLS: /certs/operator}
    volumes: ["operator-tls:/certs/operator:ro"]

  web:
    <<: *node
    command: ["web", "--listen", "0.0.0.0:8080", "--insecure", "--addresses", "node1:50051,node2:50051,node3:50051", "--tls", "/certs/web", "--probes", "0.0.0.0:9101", "--keys", "/data/web-keys.json"]
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["web-tls:/certs/web:ro", "web:/data"]

  prometheus:
    image: prom/prometheus
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    configs: [{source: prometheus, target: /etc/prometheus/prometheus.yml}]
    volumes: ["./helm/alerts.yml:/etc/prometheus/alerts.yml:ro", "prometheus:/prometheus"]
  grafana:
    image: grafana/grafana
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer}
    configs:
      - {source: datasources, target: /etc/grafana/provisioning/datasources/matchengine.yaml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/matchengine.yaml}
    volumes: ["./grafana.json:/var/lib/grafana/dashboards/matchengine.json:ro", "grafana:/var/lib/grafana"]

configs:
  prometheus:
    content: |
      global: {scrape_interval: 15s, evaluation_interval: 15s}
      rule_files: [alerts.yml]
      scrape_configs:
        - job_name: matchengine
          static_configs: [{targets: ["node1:9101", "node2:9101", "node3:9101"]}]
        - job_name: matchengine-gateway
          static_configs: [{targets: ["web:9101"]}]
  datasources:
    content: |
      apiVersion: 1
      datasources: [{name: Prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true}]
  dashboards:
    content: |
      apiVersion: 1
      providers: [{name: matchengine, options: {path: /var/lib/grafana/dashboards}}]

volumes: {certificates: , node1: , node2: , node3: , web: , node1-tls: , node2-tls: , node3-tls: , operator-tls: , web-tls: , prometheus: , grafana: }
