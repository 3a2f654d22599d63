name: shop
services:
  # Its slow start exposes a dependent that does not wait.
  db:
    image: shop
    command: [sh, -c, "sleep 15; exec redis-server /redis.conf"]
    volumes: [orders:/orders]
    mem_reservation: 1200m
    healthcheck: { test: redis-cli -e ping, interval: 5s, timeout: 30s, start_period: 5m }
    restart: always
  web:
    image: shop
    command: [/bin/web]
    ports: ["8080:80"]
    volumes: [/run/probe:/probe]
    depends_on: { db: { condition: service_healthy } }
    stop_grace_period: 60s
    restart: always
  # Leaks once, when the test creates the file.
  reports:
    image: shop
    command:
      - sh
      - -c
      - |
        [ ! -e /probe/leak ] || mv /probe/leak /probe/restarted
        until [ -e /probe/leak ]; do sleep 2; done
        exec awk 'BEGIN { page = "x"; while (length(page) < 1e6) page = page page; for (;;) kept[n++] = page n }'
    volumes: [/run/probe:/probe]
    stop_grace_period: 1s
    restart: always
volumes:
  orders: {}
