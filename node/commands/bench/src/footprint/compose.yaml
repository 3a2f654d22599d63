# The workload of `shoal bench footprint`. chaos-tests/peers gives the same file to Docker Swarm.
version: "3.8"
x-shoal: { site: shop }

x-app: &app
  image: bench:1
  command: [/workload/busybox, sleep, "1000000"]
  restart: always
  healthcheck: { test: [CMD, /workload/true], interval: 10s }

services:
  app1:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box1] } }
  app2:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box1] } }
  app3:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box2] } }
  app4:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box2] } }
  app5:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box3] } }
  app6:
    <<: *app
    deploy: { placement: { constraints: [node.hostname == box3] } }
