# The whole system: `docker compose up --build`, then open http://127.0.0.1:8700/#token=<FEDBUS_JOIN_TOKEN>.
# Headless clients come with `--profile native` or `--profile browser`; `docker compose run --rm cli` is the command line.
# Before its first start it needs logins for the broker in .fedbus/logins and a FEDBUS_JOIN_TOKEN in .env, which
# docker/README.md says how to make; no secret has a default.
# What docker/cluster.env sets makes it three brokers, two of every agent, and a balancer before two gateways.
name: fedbus

x-contained: &contained
  restart: unless-stopped
  init: true
  user: "1000:1000"
  read_only: true
  tmpfs: ["/tmp"]
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s

x-fedbus: &fedbus
  <<: *contained
  image: fedbus
  # The service `streams` builds it. Several builds of one tag would run at once, and can collide.
  pull_policy: never

# A tmpfs gets the mode of the folder that it covers, but belongs to root unless it names an owner.
x-temporary-home: &temporary-home ["/tmp", "/var/lib/fedbus:uid=1000,gid=1000"]

x-agent: &agent
  <<: *fedbus
  networks: ["bus"]
  depends_on:
    streams: { condition: service_completed_successfully }

x-broker: &broker
  NATS_URL: ${FEDBUS_BROKERS:-nats://nats:4222}
  FEDBUS_LOG_JSON: "1"

x-gateway: &gateway
  FEDBUS_GATEWAY_URL: http://${FEDBUS_ENTRANCE:-gateway}:8700
  FEDBUS_GATEWAY_JOIN_TOKEN: ${FEDBUS_JOIN_TOKEN:?is not set, see docker/README.md}

# The network `page` does not leave this machine, so tokens may cross it without TLS.
# Docker passes its proxy settings to containers, but a proxy cannot reach their networks.
x-local-gateway: &local-gateway
  FEDBUS_LOCAL_HOST: ${FEDBUS_ENTRANCE:-gateway}
  no_proxy: gateway,balancer

x-cli: &cli
  <<: *agent
  restart: "no"
  entrypoint: ["fedbus"]
  env_file: .fedbus/logins/cli.env
  environment: &operator
    <<: *broker
    FEDBUS_REPLICAS:
  tmpfs: *temporary-home
  depends_on:
    nats: { condition: service_healthy }

x-health: &health
  interval: 30s
  timeout: 12s
  retries: 3
  start_period: 30s

services:
  nats: &nats
    <<: *contained
    image: nats:2.15.1-alpine
    command: ["-c", "/etc/nats/fedbus.conf"]
    networks: ["bus"]
    depends_on:
      nats-volume: { condition: service_completed_successfully }
    volumes:
      - &nats-config
        type: bind
        source: ./docker/nats.conf
        target: /etc/nats/fedbus.conf
        read_only: true
      - &nats-logins
        type: bind
        source: ./.fedbus/logins/authorization.conf
        target: /etc/nats/authorization.conf
        read_only: true
        # Without the file there shall be an error, not an empty folder.
        bind: { create_host_path: false }
      - nats:/data
    stop_grace_period: 30s
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-Y", "off", "-q", "-O", "-", "http://127.0.0.1:8222/healthz"]
      interval: 5s

  # A new volume belongs to root; the broker does not run as root.
  nats-volume: &nats-volume
    image: nats:2.15.1-alpine
    entrypoint: ["chown", "1000:1000", "/data"]
    command: []
    user: "0:0"
    read_only: true
    network_mode: none
    cap_drop: ["ALL"]
    cap_add: ["CHOWN"]
    security_opt: ["no-new-privileges:true"]
    volumes: ["nats:/data"]

  # Creates the streams, or updates them after an upgrade. Only the operator's login may do so.
  streams:
    <<: *cli
    build: { context: ., target: fedbus }
    command: ["streams"]

  labeller: &labeller
    <<: *agent
    command: ["fedbus.agents.labeller"]
    env_file: .fedbus/logins/labeller.env
    # The provider `openai` needs a way out.
    networks: ["bus", "default"]
    environment:
      <<: *broker
      FEDBUS_LABELLER_CACHE: /var/lib/fedbus/labels.sqlite
      # Handed on when they are set.
      FEDBUS_LABELLER_MAX_COST:
      FEDBUS_LABELLER_REQUEST:
      OPENAI_API_KEY:
      OPENAI_BASE_URL:
    volumes: ["labels:/var/lib/fedbus"]
    healthcheck: { <<: *health, test: ["CMD", "python", "-m", "fedbus.agents.runtime.health", "labeller"] }

  dispatcher: &dispatcher
    <<: *agent
    command: ["fedbus.agents.dispatcher"]
    env_file: .fedbus/logins/dispatcher.env
    environment:
      <<: *broker
      FEDBUS_STRATEGIES:
    healthcheck: { <<: *health, test: ["CMD", "python", "-m", "fedbus.agents.runtime.health", "dispatcher"] }

  aggregator: &aggregator
    <<: *agent
    command: ["fedbus.agents.aggregator"]
    env_file: .fedbus/logins/aggregator.env
    environment:
      <<: *broker
      FEDBUS_STRATEGIES:
    healthcheck: { <<: *health, test: ["CMD", "python", "-m", "fedbus.agents.runtime.health", "aggregator"] }

  evaluator: &evaluator
    <<: *agent
    command: ["fedbus.agents.evaluator"]
    env_file: .fedbus/logins/evaluator.env
    environment: *broker
    healthcheck: { <<: *health, test: ["CMD", "python", "-m", "fedbus.agents.runtime.health", "evaluator"] }

  gateway: &gateway-agent
    <<: *agent
    command: ["fedbus.agents.gateway"]
    env_file: .fedbus/logins/gateway.env
    networks: ["bus", "page", "published"]
    environment:
      <<: [*broker, *gateway]
      FEDBUS_GATEWAY_HOST: 0.0.0.0
      FEDBUS_GATEWAY_HOSTS: '["gateway", "balancer"]'
      FEDBUS_GATEWAY_ORIGINS: ${FEDBUS_GATEWAY_ORIGINS:-}
      FEDBUS_GATEWAY_PORT: "8700"
      FEDBUS_GATEWAY_SPOOL_DIR: /var/lib/fedbus/spool
    ports: ["${FEDBUS_PAGE:-127.0.0.1:8700}:8700"]
    volumes: ["spool:/var/lib/fedbus"]
    healthcheck:
      <<: *health
      # Docker passes its proxy settings to containers, and urlopen would use them for 127.0.0.1 too.
      test:
        - CMD
        - python
        - -c
        - |
          from urllib.request import ProxyHandler, build_opener
          build_opener(ProxyHandler({})).open('http://127.0.0.1:8700/readyz', timeout=5)
      interval: 5s

  # The operator's helper of protected runs. Run exactly one, and never restore its volume from a backup.
  helper:
    <<: *fedbus
    command: ["fedbus", "helper", "--name", "own", "--folder", "/var/lib/fedbus/own"]
    env_file: .fedbus/logins/helper.env
    networks: ["page"]
    depends_on:
      gateway: { condition: service_healthy }
    environment:
      <<: *local-gateway
      FEDBUS_GATEWAY_URL: http://${FEDBUS_ENTRANCE:-gateway}:8700
      FEDBUS_LOG_JSON: "1"
    volumes: ["helper:/var/lib/fedbus"]

  native-client:
    <<: *fedbus
    profiles: ["native"]
    command: ["fedbus.agents.client"]
    networks: ["page"]
    depends_on:
      gateway: { condition: service_healthy }
    environment:
      <<: [*gateway, *local-gateway]
    tmpfs: *temporary-home

  browser-client:
    <<: *fedbus
    profiles: ["browser"]
    image: fedbus-browser
    build: { context: ., target: browser }
    command: ["fedbus", "client", "--browser", "1"]
    networks: ["page"]
    depends_on:
      gateway: { condition: service_healthy }
    environment:
      <<: [*gateway, *local-gateway]
    tmpfs: *temporary-home
    shm_size: 1gb

  cli:
    <<: *cli
    profiles: ["cli"]
    command: ["--help"]
    networks: ["bus", "page", "default"]
    environment:
      <<: [*operator, *gateway, *local-gateway]
    # The notes of what to repeat after a restore. Leave this volume out of a restore.
    tmpfs: ["/tmp"]
    volumes: ["operator:/var/lib/fedbus"]

  # `docker compose run --rm gc` deletes what nothing leads to any more; no agent's login may.
  gc:
    <<: *cli
    profiles: ["cli"]
    command: ["gc"]
    env_file: .fedbus/logins/gc.env

  # The profile `cluster`: with these no process is needed alone but the balancer.
  nats-2:
    <<: *nats
    profiles: ["cluster"]
    command: ["-c", "/etc/nats/fedbus.conf", "--name", "fedbus-2"]
    depends_on: &nats-volumes-made
      nats-volumes: { condition: service_completed_successfully }
    volumes: [*nats-config, *nats-logins, "nats-2:/data"]

  nats-3:
    <<: *nats
    profiles: ["cluster"]
    command: ["-c", "/etc/nats/fedbus.conf", "--name", "fedbus-3"]
    depends_on: *nats-volumes-made
    volumes: [*nats-config, *nats-logins, "nats-3:/data"]

  nats-volumes:
    <<: *nats-volume
    profiles: ["cluster"]
    entrypoint: ["chown", "1000:1000", "/data-2", "/data-3"]
    volumes: ["nats-2:/data-2", "nats-3:/data-3"]

  labeller-2: { <<: *labeller, profiles: ["cluster"] }
  dispatcher-2: { <<: *dispatcher, profiles: ["cluster"] }
  aggregator-2: { <<: *aggregator, profiles: ["cluster"] }
  evaluator-2: { <<: *evaluator, profiles: ["cluster"] }

  # Each gateway keeps unfinished uploads in its own volume.
  gateway-2:
    <<: *gateway-agent
    profiles: ["cluster"]
    ports: []
    volumes: ["spool-2:/var/lib/fedbus"]

  balancer:
    <<: *contained
    profiles: ["cluster"]
    image: haproxy:3.2-alpine
    networks: ["page", "published"]
    depends_on:
      gateway: { condition: service_healthy }
      gateway-2: { condition: service_healthy }
    volumes:
      - type: bind
        source: ./docker/haproxy.cfg
        target: /usr/local/etc/haproxy/haproxy.cfg
        read_only: true
    ports: ["${FEDBUS_BALANCED_PAGE:-127.0.0.1:8701}:8700"]

networks:
  default: {}
  bus: { internal: true }
  page: { internal: true }
  # Docker publishes no port of a container that has only internal networks.
  published: {}

volumes:
  nats: {}
  nats-2: {}
  nats-3: {}
  labels: {}
  helper: {}
  operator: {}
  spool: {}
  spool-2: {}
