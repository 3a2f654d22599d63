# The project is named after its directory. A release that keeps or shares these mounts in another way must not restart it.
x-app: &app
  image: app:1
  restart: always
  stop_grace_period: 1s
x-shoal:
  update: { watch: 1s }
services:
  db:
    <<: *app
    expose: ["5432"]
    volumes: ["./data/db:/rows", "./settings.json:/app/settings.json", "./vpn:/etc/vpn", "media:/media"]
    x-shoal: { snapshots: { every: 1000h } }
  backup:
    <<: *app
    volumes:
      - ./data:/source:ro
      - { type: volume, source: media, target: /photos, volume: { subpath: photos } }
  proxy:
    <<: *app
    command: httpd -f -p 8000
    expose: ["8000"]
    volumes: ["./proxy.conf:/etc/proxy.conf"]
    deploy: { replicas: 2 }
    labels:
      traefik.enable: "true"
      traefik.http.routers.proxy.rule: Host(`proxy.test`) && PathPrefix(`/api`)
      traefik.http.routers.proxy.middlewares: strip
      traefik.http.middlewares.strip.stripprefix.prefixes: /api
      traefik.http.services.proxy.loadbalancer.server.port: "8000"
  archive:
    <<: *app
    volumes: ["/srv:/archive", "imported:/imported"]
    x-shoal: { constraints: ["hostname == host2"] }
volumes:
  media:
  imported: { external: true }
