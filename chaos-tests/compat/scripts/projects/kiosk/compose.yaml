name: kiosk
x-shoal:
  sites: { match: "*" }
services:
  screen:
    image: app:1
    stop_grace_period: 1s
    init: true
    volumes: ["state:/state"]
volumes:
  state:
