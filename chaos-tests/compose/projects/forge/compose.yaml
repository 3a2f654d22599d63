# The seed adds one row each time that it runs.
services:
  gitea:
    image: gitea:1
    restart: always
    init: false
    ports: ["3000:3000"]
    depends_on: [db]
    environment: { RELEASE: first }
    volumes: ["data:/data"]
    healthcheck: { test: "wget -qO- 127.0.0.1:3000/api/healthz", interval: 2s, start_period: 120s }
  db:
    image: postgres:15
    restart: always
    environment: { POSTGRES_PASSWORD: example }
    volumes: ["tables:/var/lib/postgresql/data"]
    healthcheck: { test: "pg_isready -h 127.0.0.1", interval: 2s, start_period: 120s }
  seed:
    image: postgres:15
    restart: "no"
    depends_on: { db: { condition: service_healthy } }
    environment: { PGHOST: db, PGUSER: postgres, PGPASSWORD: example }
    command: [psql, -c, "create table if not exists seeds (id serial); insert into seeds default values"]
volumes:
  data:
  tables:
