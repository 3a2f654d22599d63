x-member: &member
  image: etcd:3
  restart: always
  environment:
    ETCD_DATA_DIR: etcd-data
    ETCD_INITIAL_CLUSTER: one=http://peer1:2380,two=http://peer2:2380,three=http://peer3:2380
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_SNAPSHOT_COUNT: 10000
services:
  etcd1:
    <<: *member
    hostname: peer1
    command: etcd --name one --initial-advertise-peer-urls http://peer1:2380 --advertise-client-urls http://etcd1:2379
    ports: ["2381:2379"]
    volumes: ["one:/etcd-data"]
  etcd2:
    <<: *member
    hostname: peer2
    command: etcd --name two --initial-advertise-peer-urls http://peer2:2380 --advertise-client-urls http://etcd2:2379
    ports: ["2382:2379"]
    volumes: ["two:/etcd-data"]
  etcd3:
    <<: *member
    hostname: peer3
    command: etcd --name three --initial-advertise-peer-urls http://peer3:2380 --advertise-client-urls http://etcd3:2379
    ports: ["2383:2379"]
    volumes: ["three:/etcd-data"]
volumes:
  one:
  two:
  three:
