# Four organizations, a gateway and the console on one machine: `docker compose up`. See docs/operate/containers.md.
#
# The containers use the host's network and listen on loopback, so no other machine reaches them.

x-container: &container
  image: ${CONCLAVE_IMAGE:-localhost/conclave}
  pull_policy: never
  network_mode: host
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  stop_grace_period: 1m

x-server: &server
  <<: *container
  restart: unless-stopped
  depends_on:
    found: { condition: service_completed_successfully }

x-replica: &replica
  CONCLAVE_CLUSTER_VERSION: &version "5"
  CONCLAVE_NODE_LOG_FORMAT: text
  CONCLAVE_NODE_LOG_FILTER: ${CONCLAVE_NODE_LOG_FILTER:-warn}

services:
  # Makes the keys, the genesis and the journals if all volumes are empty, and otherwise nothing.
  found:
    <<: *container
    build: .
    command:
      - conclave-node
      - testnet
      - --volumes
      - --out=/var/lib/testnet
      - --cluster-version
      - *version
      - --hosts=${CONCLAVE_HOST:-127.0.0.1}
      - --protocol=${CONCLAVE_PROTOCOL:-pbft}
    healthcheck: { disable: true }
    volumes:
      - clients:/var/lib/testnet/clients
      - node0:/var/lib/testnet/node0
      - node1:/var/lib/testnet/node1
      - node2:/var/lib/testnet/node2
      - node3:/var/lib/testnet/node3
      - source0:/var/lib/testnet/source0
      - source1:/var/lib/testnet/source1
      - source2:/var/lib/testnet/source2
      - source3:/var/lib/testnet/source3

  acme:
    <<: *server
    environment:
      <<: *replica
      CONCLAVE_HOME: /var/lib/testnet/node0
      CONCLAVE_SOURCE: /var/lib/testnet/source0
    volumes:
      - node0:/var/lib/testnet/node0
      - source0:/var/lib/testnet/source0:ro

  globex:
    <<: *server
    environment:
      <<: *replica
      CONCLAVE_HOME: /var/lib/testnet/node1
      CONCLAVE_SOURCE: /var/lib/testnet/source1
    volumes:
      - node1:/var/lib/testnet/node1
      - source1:/var/lib/testnet/source1:ro

  initech:
    <<: *server
    environment:
      <<: *replica
      CONCLAVE_HOME: /var/lib/testnet/node2
      CONCLAVE_SOURCE: /var/lib/testnet/source2
    volumes:
      - node2:/var/lib/testnet/node2
      - source2:/var/lib/testnet/source2:ro

  umbrella:
    <<: *server
    environment:
      <<: *replica
      CONCLAVE_HOME: /var/lib/testnet/node3
      CONCLAVE_SOURCE: /var/lib/testnet/source3
    volumes:
      - node3:/var/lib/testnet/node3
      - source3:/var/lib/testnet/source3:ro

  gateway:
    <<: *server
    command:
      - conclave
      - gateway
      - --listen=${CONCLAVE_HOST:-127.0.0.1}:${CONCLAVE_GATEWAY_PORT:-2379}
      # The gateway admits root, the image's user, and the user of this machine whose id is given here; `any` admits all.
      - --allow-user=${CONCLAVE_GATEWAY_USER:-0}
    environment:
      CONCLAVE_HOME: /var/lib/testnet/clients/client1
    healthcheck:
      test: [CMD, conclave-node, probe, "--address=${CONCLAVE_HOST:-127.0.0.1}:${CONCLAVE_GATEWAY_PORT:-2379}"]
    volumes:
      - clients:/var/lib/testnet/clients

  console:
    <<: *server
    command: [conclave, view, "--listen=${CONCLAVE_HOST:-127.0.0.1}:${CONCLAVE_CONSOLE_PORT:-8080}"]
    environment:
      CONCLAVE_HOME: /var/lib/testnet/clients/client0
    healthcheck: { disable: true }
    volumes:
      - clients:/var/lib/testnet/clients

volumes:
  clients:
  node0:
  node1:
  node2:
  node3:
  source0:
  source1:
  source2:
  source3:
