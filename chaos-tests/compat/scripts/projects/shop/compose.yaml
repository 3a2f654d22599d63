# Ends with keys that 0.3.0 ignores, because a release that implements one must not restart the service.
name: shop
x-app: &app
  image: app:${TAG}
  stop_grace_period: 1s
services:
  db:
    image: postgres:15
    container_name: shop_database
    stop_grace_period: 1s
    secrets: [password]
    networks: [back]
    healthcheck: { test: test -s /run/secrets/password, interval: 5s }
  migrate:
    <<: *app
    command: "true"
    networks: [back]
    depends_on: { db: { condition: service_healthy } }
  web:
    <<: *app
    command: httpd -f -p 8000 -h /srv
    user: app
    env_file: web.env
    ports: ["8080:8000"]
    networks: { default: { aliases: [www] }, back: {} }
    volumes: ["./static:/srv:ro", "./conf/web.conf:/etc/web.conf", /cache]
    configs: [banner]
    deploy: { replicas: 2, resources: { limits: { memory: 64M } } }
    depends_on: { migrate: { condition: service_completed_successfully } }
    x-shoal:
      ports: { http: { container: 8001, hostnames: [shop.test/app], tls: true } }
  file_store:
    <<: *app
    restart: unless-stopped
    hostname: files
    working_dir: /data
    volumes: ["./data:/data", "uploads:/uploads", "./conf:/etc/app", /anonymous]
    tmpfs: [/run]
    read_only: true
    cap_drop: [NET_RAW]
    ulimits: { nofile: 1024 }
    depends_on: [db]
  shipper:
    <<: *app
    network_mode: service:file_store
    pid: service:file_store
  debug:
    <<: *app
    profiles: [debug]
  worker:
    <<: *app
    restart: on-failure:3
    links: ["web:front"]
    extra_hosts: ["printer:192.0.2.1"]
    init: true
    group_add: ["44"]
    pids_limit: 100
    dns: 192.0.2.1
    dns_search: shop.test
    dns_opt: ["ndots:2"]
    platform: linux/amd64
    security_opt: ["no-new-privileges:true"]
    post_start: [{ command: "true" }]
networks:
  back: { internal: true }
volumes:
  uploads:
secrets:
  password: { file: password.txt }
configs:
  banner: { content: welcome }
