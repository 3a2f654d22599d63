# The symbolic link makes `theme` a bundle.
name: blog
x-app: &app
  image: app:1
  stop_grace_period: 1s
x-shoal:
  update: { watch: 1s }
services:
  db:
    <<: *app
    restart: always
    volumes: ["rows:/rows"]
    healthcheck: { test: test -d /rows, interval: 5s }
  seed:
    <<: *app
    restart: "no"
    command: [sh, -c, "echo sample >> /rows/rows"]
    volumes: ["rows:/rows"]
    depends_on: [db]
  web:
    <<: *app
    restart: always
    pull_policy: missing
    command: httpd -f -p 8000 -h /content
    ports: ["8082:8000"]
    volumes: ["./theme:/theme:ro", "./content:/content"]
    depends_on: [db]
volumes:
  rows:
