# Cluster of three nodes behind one host name, on one machine:
#
#     mkdir secrets && openssl rand -base64 32 > secrets/auth.keys.prod
#     SITE=call.example.org docker compose up --detach        # in this directory; podman-compose works, too
#
# Clients connect to wss://SITE/v1. The default of SITE is localhost, with a certificate that Caddy signs itself. A firewall must allow
# UDP on ports 3478 to 3480, for STUN and TURN.
#
# With ADDRESS=203.0.113.7, an address of this machine that clients reach, the nodes also forward audio and video. A firewall must allow
# UDP and TCP on ports 7883 to 7885.
#
# Commands run in a node: `docker compose exec node-1 palaver doctor`.
name: palaver

x-node: &node
  image: palaver
  build: {context: .., dockerfile: deploy/Containerfile}
  # A node that forwards no media would warn about its media port.
  entrypoint:
    - sh
    - -c
    - |
      [ -n "$$ADDRESS$$PALAVER_MEDIA__EMBEDDED" ] || unset PALAVER_MEDIA__PORT
      exec palaver serve --config /etc/palaver/palaver.toml $${ADDRESS:+--set media.embedded=true --set media.advertise=$$ADDRESS}
  # The alias has the addresses of all nodes in this network only. So they gossip here, whichever other networks they join.
  networks:
    default: {aliases: [palaver-nodes]}
  environment: &environment
    ADDRESS: ${ADDRESS:-}
    PALAVER_CLUSTER__ENABLED: "true"
    PALAVER_CLUSTER__EXPECTED_MACHINES: "3"
    PALAVER_CLUSTER__HOST: auto
    PALAVER_CLUSTER__SEEDS: palaver-nodes:7882
    PALAVER_CLUSTER__INVITATION: file:/var/lib/palaver/invitation
    PALAVER_HTTP__ADMIN_TOKEN: file:/var/lib/palaver/admin-token
    PALAVER_GATEWAY__URL: wss://${SITE:-localhost}/v1
    PALAVER_GATEWAY__DRAIN_SECONDS: "10"
    # Only the proxy and the nodes can connect to a gateway, and all of them have private addresses.
    PALAVER_GATEWAY__TRUSTED_PROXIES: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7
  secrets: [auth.keys.prod]
  depends_on:
    invitations: {condition: service_completed_successfully}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 30s

services:
  node-1:
    <<: *node
    hostname: node-1
    volumes: ["node-1:/var/lib/palaver"]
    environment: {<<: *environment, PALAVER_MEDIA__PORT: "7883", PALAVER_TURN__PORT: "3478"}
    ports: ["7883:7883", "7883:7883/udp", "3478:3478/udp"]
  node-2:
    <<: *node
    hostname: node-2
    volumes: ["node-2:/var/lib/palaver"]
    environment: {<<: *environment, PALAVER_MEDIA__PORT: "7884", PALAVER_TURN__PORT: "3479"}
    ports: ["7884:7884", "7884:7884/udp", "3479:3479/udp"]
  node-3:
    <<: *node
    hostname: node-3
    volumes: ["node-3:/var/lib/palaver"]
    environment: {<<: *environment, PALAVER_MEDIA__PORT: "7885", PALAVER_TURN__PORT: "3480"}
    ports: ["7885:7885", "7885:7885/udp", "3480:3480/udp"]

  # Invites the three nodes to one cluster, and creates their random admin token. Neither expires, so later starts change only
  # an empty volume.
  invitations:
    image: palaver
    user: "0"
    entrypoint: [sh, -ec]
    command:
      - |
        [ -e /var/lib/palaver/authority ] || palaver cluster init
        umask 077
        [ -s /var/lib/palaver/admin-token ] || head -c 32 /dev/urandom | base64 > /var/lib/palaver/admin-token
        cd /nodes
        for node in *; do
            install -C -m 600 -o 10001 -g 10001 /var/lib/palaver/admin-token $$node
            [ -s $$node/invitation ] || [ -e $$node/cluster/credentials ] || palaver cluster invite --name $$node --ttl 36500d \
                --seed node-1:7882 --seed node-2:7882 --seed node-3:7882 > $$node/invitation
        done
        chown -R 10001:10001 -- *
    volumes: ["authority:/var/lib/palaver", "node-1:/nodes/node-1", "node-2:/nodes/node-2", "node-3:/nodes/node-3"]
    read_only: true

  proxy:
    image: caddy:2
    environment:
      SITE: ${SITE:-localhost}
      NODES: node-1:7880 node-2:7880 node-3:7880
    ports: ["80:80", "443:443"]
    volumes: ["./proxies/Caddyfile:/etc/caddy/Caddyfile:ro", "certificates:/data"]
    restart: unless-stopped

secrets:
  auth.keys.prod: {file: secrets/auth.keys.prod}

volumes: {authority: {}, node-1: {}, node-2: {}, node-3: {}, certificates: {}}
