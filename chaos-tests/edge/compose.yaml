name: till
x-shoal:
  sites: { match: "shop-*", canaries: [shop-1] }

services:
  db:
    image: redis:7
    command: --appendonly yes --appendfsync always
    restart: unless-stopped
    volumes: ["sales:/data"]

  web:
    image: till:${RELEASE}
    restart: unless-stopped
    deploy: { replicas: 2 }
    ports: ["8080:8000"]
    secrets: [licence]
    healthcheck:
      test: wget -qO- http://127.0.0.1:8000/health
      interval: 2s
    x-shoal:
      standby: 1
      takeover_after: 15s
      constraints: [spread hostname]
      update: { watch: 2s }

volumes:
  sales:

secrets:
  licence: { file: ./licence }
