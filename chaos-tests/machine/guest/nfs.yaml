name: shop
services:
  writer:
    image: app
    command: [sh, -c, 'grep " /shared " /proc/mounts >>starts; exec sleep 86404']
    working_dir: /shared
    network_mode: none
    restart: always
    stop_grace_period: 1s
    volumes: [shared:/shared]
volumes:
  shared:
    driver_opts: { type: nfs, o: "addr=127.0.0.1,vers=4.2", device: ":/data" }
