# Prometheus for a cluster: any member tells where all of them are, and they are scraped over mutual TLS.
#
# metrics.crt and metrics.key: a key pair of Prometheus' own, trusted for nothing but figures:
#   incus config trust add-certificate metrics.crt --type=metrics
# cluster.crt: what the members show, from INCUS_DIR of any of them (server.crt where there is one alone).
# server_name: a name in that certificate (openssl x509 -in cluster.crt -noout -ext subjectAltName).
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - incus.rules.yml

scrape_configs:
  - job_name: incus
    metrics_path: /1.0/metrics
    # Only one member serves the series of projects, which are the same on all.
    params:
      x-once: ["true"]
    scheme: https
    # In incus_cluster_member_*, the label "member" names the member that a series is about.
    honor_labels: true
    tls_config: &tls
      ca_file: tls/cluster.crt
      cert_file: tls/metrics.crt
      key_file: tls/metrics.key
      server_name: incus.example.net
    # Name two members or more: where one of them is away, another one answers. Each target is scraped once.
    http_sd_configs:
      - url: https://one.example.net:8443/1.0/metrics/targets
        refresh_interval: 1m
        tls_config: *tls
      - url: https://two.example.net:8443/1.0/metrics/targets
        refresh_interval: 1m
        tls_config: *tls
    relabel_configs:
      - source_labels: [__meta_incus_member]
        target_label: member
