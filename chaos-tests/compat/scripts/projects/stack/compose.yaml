name: stack
services:
  monitor:
    image: app:1
    stop_grace_period: 1s
    deploy: { mode: global, update_config: { order: stop-first, monitor: 1s } }
