# The keys that a process can notice, in few services because Docker runs them on an emulated CPU.
name: probe
x-probe: &probe { image: $IMAGE, stop_grace_period: 60s }
services:
  plain: *probe
  user:
    <<: *probe
    init: false
    tty: false
    stdin_open: false
    user: web
    group_add: [4242]
    working_dir: /new/directory
    command: [one, two]
    environment: { GIVEN: given, EMPTY: "" }
    stop_signal: SIGUSR1
    volumes:
      - deep:/m/site/bound/deep
      - ./bound:/m/site/bound
      - site:/m/site
      - new:/m/new
      - seeded:/m/seeded
      - uncopied:/m/uncopied:nocopy
      - ./missing:/m/missing:ro
      - { type: tmpfs, target: /m/site/bound/deep/memory }
    tmpfs: [/m/memory, /m/private]
    configs: [{ source: rules, target: /m/site/bound/deep/memory/rules }]
    secrets: [rules]
  init:
    <<: *probe
    init: true
    stdin_open: true
    user: "1234:5678"
    network_mode: service:names
  names:
    <<: *probe
    tty: true
    hostname: www
    domainname: shop.test
    extra_hosts: ["printer:192.0.2.9"]
    dns: [192.0.2.1]
    dns_search: [search.test]
    dns_opt: ["ndots:2"]
    sysctls: { net.ipv4.ip_default_ttl: 42 }
    cap_add: [NET_ADMIN]
    devices: ["/dev/zero:/dev/given"]
  confined:
    <<: *probe
    init: true
    entrypoint: [/probe, entry]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    network_mode: none
    environment: { LIMITED: "yes" }
    ulimits: { nofile: { soft: 500, hard: 600 } }
    oom_score_adj: 300
    shm_size: 8m
    mem_limit: 64m
    pids_limit: 50
    cpus: 0.9
  privileged:
    <<: *probe
    privileged: true
volumes: { site: {}, deep: {}, new: {}, seeded: {}, uncopied: {} }
configs: { rules: { file: ./rules } }
secrets: { rules: { file: ./rules } }
