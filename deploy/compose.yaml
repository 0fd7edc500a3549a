# Runs a cluster of three nodes with TLS on one machine, to try it out. It needs Docker 26 or later. Run this in the
# root of the repository:
#
#   docker compose -f deploy/compose.yaml up --build --detach
#   docker compose -f deploy/compose.yaml exec node-1 highwater cluster status --wait healthy
#
# In the containers, the command line uses the node's Unix socket, and may do everything:
#
#   docker compose -f deploy/compose.yaml exec node-1 highwater topic create first
#   echo 'hello, log' | docker compose -f deploy/compose.yaml exec -T node-1 highwater produce first
#   docker compose -f deploy/compose.yaml exec node-1 highwater consume first --from earliest --until-end
#   docker compose -f deploy/compose.yaml exec node-1 highwater user create billing --read first > billing.toml
#   chmod 600 billing.toml
#
# With such a login, programs in the network highwater_default can connect to the nodes: at the addresses in the file,
# with a Kafka client at node-1:9092, or with a RabbitMQ client at node-1:5672. Programs on this machine use localhost
# instead, with the ports 17400, 17403 (Kafka) and 17404 (RabbitMQ). The console is at https://localhost:17402.
# docs/operate/containers.md says more. `down --volumes` deletes the certificates and all records.

name: highwater

x-highwater: &highwater
  image: highwater
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *highwater
  # The image is not in any registry.
  pull_policy: never
  # If you remove a node from the cluster, stop its service too: after each restart, the node exits with code
  # 77.
  restart: unless-stopped
  # Before a node stops, it takes a last checkpoint.
  stop_grace_period: 2m
  environment:
    HIGHWATER_PROFILE: /etc/highwater/profile.toml
  depends_on:
    prepare: {condition: service_completed_successfully}

# A node mounts single files, because the volume also has the keys of the other nodes and of the administrator.
x-mounts:
  - &secret {type: volume, source: secrets, read_only: true}
  - &authority-certificate {<<: *secret, target: /etc/highwater/secrets/ca.pem, volume: {subpath: secrets/ca.pem, nocopy: true}}
  - &profile ./compose.profile.toml:/etc/highwater/profile.toml:ro,z

services:
  # Creates the certificates on the first run, and keeps them on later runs.
  prepare:
    <<: *highwater
    # This service builds the image that all services run.
    pull_policy: build
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    # In the image, every user may write to these folders. A new volume that is mounted there gets the same mode.
    volumes: ["secrets:/var/lib/highwater", "authority:/var/lib/highwater-authority"]
    # If an older version of this file has left ca.key in the volume `secrets`, --authority moves it.
    command: [cluster, prepare, node-1, node-2, node-3, --external, "localhost:17400,localhost:17410,localhost:17420", --out, /var/lib/highwater/secrets, --authority, /var/lib/highwater-authority]
  node-1:
    <<: *node
    ports: ["127.0.0.1:17400:7400", "127.0.0.1:17402:7402", "127.0.0.1:17403:9094", "127.0.0.1:17404:5672"]
    volumes:
      - data-1:/var/lib/highwater
      - {<<: *secret, target: /etc/highwater/secrets/node-1.toml, volume: {subpath: secrets/node-1.toml, nocopy: true}}
      - *authority-certificate
      - *profile
    command: [serve, --config, /etc/highwater/secrets/node-1.toml]
  node-2:
    <<: *node
    ports: ["127.0.0.1:17410:7400", "127.0.0.1:17412:7402", "127.0.0.1:17413:9094", "127.0.0.1:17414:5672"]
    volumes:
      - data-2:/var/lib/highwater
      - {<<: *secret, target: /etc/highwater/secrets/node-2.toml, volume: {subpath: secrets/node-2.toml, nocopy: true}}
      - *authority-certificate
      - *profile
    command: [serve, --config, /etc/highwater/secrets/node-2.toml]
  node-3:
    <<: *node
    ports: ["127.0.0.1:17420:7400", "127.0.0.1:17422:7402", "127.0.0.1:17423:9094", "127.0.0.1:17424:5672"]
    volumes:
      - data-3:/var/lib/highwater
      - {<<: *secret, target: /etc/highwater/secrets/node-3.toml, volume: {subpath: secrets/node-3.toml, nocopy: true}}
      - *authority-certificate
      - *profile
    command: [serve, --config, /etc/highwater/secrets/node-3.toml]

volumes:
  data-1:
  data-2:
  data-3:
  # Configuration files of all nodes, and the administrator's profile.
  secrets:
  # The key of the certificate authority. No node mounts it, because it can sign a certificate for any node or user.
  authority:
