"""Writes a project as a Compose file or a native one, with the local files that it mounts."""

import json
from pathlib import Path
from typing import Any

from projects import FINITE, PEERS, SHOWN, Project, Service

IMAGE, IMAGE_WITH_VOLUME = "app:1", "app-with-volume:1"
# The last byte of the LAN address from which clients with credentials connect.
TRUSTED_HOST = 2
TRUSTED_ADDRESSES = [f"192.0.2.{TRUSTED_HOST}", f"192.168.1.{TRUSTED_HOST}"]
USERS = {
    "first": "ann:$2y$04$abcdefghijklmnopqrstuuvybHXQqehXl2NdtAhT6BAmwe6EZ8HOi",
    "second": "ann:$2y$04$abcdefghijklmnopqrstuu0m4FNu/b0Ul0dVXpD5yXn5kdSneXCgS",
}
# A directory above this size becomes a bundle.
BUNDLE_BYTES = 64 * 1024

Document = dict[str, Any]


class Files:
    """`program` and `host_directory` are paths on every machine."""

    def __init__(self, project: Project, program: Path, host_directory: Path) -> None:
        self.project, self.program, self.host_directory = project, program, host_directory / project.name
        self.is_compose = project.form == "compose"
        self.has_image = self.is_compose or project.network != "host"

    def listen(self, role: str) -> int:
        return self.project.port(role) if self.project.network == "host" else 9000 if role == "sidecar" else 8000

    def address(self, client: str, role: str) -> str:
        if not self.has_image:
            return f"HOST:{self.project.port(role)}"
        is_local = self.project.network == "host" or client == "sidecar"
        return f"{'127.0.0.1' if is_local else self.project.services[role].name}:{self.listen(role)}"

    def peers(self, service: Service) -> list[str]:
        return [it for it in PEERS.get(service.role, []) if it in self.project.services]

    def networks(self, service: Service) -> list[str]:
        if self.project.network == "private":
            return ["default"]
        return ["back"] if service.role in ("db", "backup", *FINITE) else ["front"] if service.role in ("proxy", "auth") else ["front", "back"]

    def environment(self, service: Service) -> Document:
        variables = {
            "PEERS": " ".join(self.address(service.role, it) for it in self.peers(service)),
            "LISTEN": "7999" if service.flaw == "wrong_port" else str(self.listen(service.role)) * self.has_image,
            "DATA": ("/etc/db" if service.store == "settings" else "/data" if self.has_image else "data") * bool(service.store),
            "ROWS": "/all/db" * (service.role == "backup"),
            "SHOW": SHOWN.get(service.mount, "") * self.has_image,
            "CRASH": "yes" * (service.flaw == "crash"),
        }
        return {name: value for name, value in variables.items() if value}

    def arguments(self, service: Service) -> list[str]:
        mode = "once" if service.role in FINITE else "serve"
        on_host = f"{self.program}{'-unknown' * (service.flaw == 'unknown_image')}"
        return ["/bin/app" if self.has_image else on_host, mode, service.key, str(service.release)]

    def image(self, service: Service) -> str:
        return "app:0" if service.flaw == "unknown_image" else IMAGE_WITH_VOLUME if service.store == "image" else IMAGE

    def main_port(self, service: Service) -> Document:
        """The native port with the route."""
        name = self.project.name
        guards = {
            "password": {"basic_auth": f"{name}/users"},
            "allowlist": {"allow": TRUSTED_ADDRESSES},
            "forward": {"forward_auth": {"service": self.auth_service(), "path": "/verify"}},
        }
        port: Document = {"container": self.listen(service.role)} if self.project.network != "host" else {}
        if service.route:
            port |= {"hostnames": [service.hostname + "/app" * (service.route == "path")], "tls": service.route == "tls"}
            port |= {"http": guards[service.guard]} if service.guard in guards else {}
        return port

    def labels(self, service: Service) -> Document:
        """Traefik's labels for the route. Each service has a middleware of its own."""
        own, auth = service.role, self.project.services.get("auth")
        guards = {
            "allowlist": {"ipallowlist.sourcerange": ",".join(TRUSTED_ADDRESSES)},
            "forward": {"forwardauth.address": f"http://{auth.name if auth else 'auth'}:{self.listen('auth')}/verify"},
        }
        guard = guards.get(service.guard, {"basicauth.users": USERS[self.project.password].replace("$", "$$")})
        labels = {
            f"routers.{own}.rule": f"Host(`{service.hostname}`)" + " && PathPrefix(`/app`)" * (service.route == "path"),
            f"routers.{own}.entrypoints": "websecure" if service.route == "tls" else "web",
            f"services.{own}.loadbalancer.server.port": str(self.listen(own)),
        }
        if service.guard:
            labels |= {f"routers.{own}.middlewares": own} | {f"middlewares.{own}.{key}": it for key, it in guard.items()}
        return {f"traefik.http.{key}": it for key, it in labels.items()}

    def auth_service(self) -> str:
        auth = self.project.services.get("auth")
        return f"{self.project.name}/{auth.name if auth else 'auth'}"

    def shared_keys(self, service: Service) -> Document:
        """The native keys, which a Compose file has in `x-shoal`."""
        keys: Document = {"update": {"watch": "1s"}}
        if service.must_surge:
            keys["update"] |= {"min_healthy": "100%", "surge": "100%"}
        elif service.port == "fixed" and not self.is_compose:
            keys["update"] |= {"min_healthy": "0%", "surge": "0%"}
        if service.site:
            keys["site"] = service.site
        if service.snapshots:
            keys["snapshots"] = {"every": "10s"} | ({"failover": True} if service.snapshots == "failover" else {})
        if service.snapshots == "failover":
            keys["takeover_after"] = "20s"
        if (service.route or service.role == "auth") and not self.project.has_labels:
            keys["ports"] = {"http": self.main_port(service)}
        flaws: dict[str, Document] = {
            "unknown_secret": {"env": {"OTHER": {"secret": f"{self.project.name}/unknown"}}},
            "too_large": {"memory": "9000GiB"},
            "no_such_rack": {"constraints": ["rack == z"]},
            "typo": {"instance": 1},
        }
        return keys | flaws.get(service.flaw, {})

    def source(self) -> str:
        """The name of the database's volume or directory."""
        return {"": "data", "typo": "dtaa"}.get(wrong := self.project.services["db"].wrong_store, wrong)

    def compose_store(self, service: Service) -> object:
        source, store = self.source(), self.project.services["db"].store
        if service.role == "backup":
            return f"{'./' * (store == 'nested')}{source}:/all:ro"
        stores = {
            "named": f"{source}:/data",
            "directory": f"./{source}:/data",
            "anonymous": "/data",
            "host": f"{self.host_directory}:/data",
            "file": "./rows.txt:/data/rows",
            "settings": "./settings:/etc/db",
            "nested": f"./{source}/db:/data",
            "subpath": {"type": "volume", "source": source, "target": "/data", "volume": {"subpath": "db"}},
        }
        return stores.get(service.store)

    def compose_service(self, service: Service) -> Document:
        project, role, listen = self.project, service.role, self.listen(service.role)
        keys: Document = {"image": self.image(service), "command": self.arguments(service), "environment": self.environment(service)}
        keys["restart"] = "no" if role in FINITE else "unless-stopped"
        if role == "sidecar":
            return keys | {"network_mode": f"service:{project.services['web'].name}"}
        keys |= {"network_mode": "host"} if project.network == "host" else {"networks": self.networks(service)}
        mounts = {"cache": f"{role}-cache:/cache", "file": f"./{role}/app.conf:/etc/app.conf:ro", "directory": f"./{role}:/etc/app:ro"}
        mounts |= {f"writable_{it}": mounts[it].removesuffix(":ro") for it in ("file", "directory")}
        mounts["bundle"] = f"./{role}-site:/etc/app:ro"
        ports = {
            "published": f"{project.port(role)}:{listen}",
            "udp": f"{project.port(role)}:{listen}/udp",
            "loopback": f"127.0.0.1:{project.port(role)}:{listen}",
            "fixed": {"target": listen, "published": project.port(role), "mode": "host"},
            "random": str(listen),
        }
        awaited = {it: "service_healthy" if project.services[it].has_check else "service_started" for it in self.peers(service)}
        if role == "web" and "migrate" in project.services:
            awaited["migrate"] = "service_completed_successfully"
        optional = {
            "volumes": [it for it in (self.compose_store(service), mounts.get(service.mount)) if it],
            "tmpfs": ["/scratch"] * (service.mount == "tmpfs"),
            "secrets": [{"source": f"{role}-key", "target": "key"}] * (service.mount == "secret"),
            "ports": [ports[service.port]] if service.port else [],
            "depends_on": {project.services[it].name: {"condition": condition} for it, condition in awaited.items()},
            "container_name": f"{project.name}-{role}-container" * service.has_container_name,
            "user": "1000:1000" * service.is_unprivileged,
            "init": service.is_unprivileged,
            "healthcheck": service.has_check and {"test": ["CMD", "nc", "127.0.0.1", str(listen), "-e", "true"], "interval": "5s"},
            "deploy": service.instances != 1 and {"replicas": service.instances},
            "labels": (service.route if project.has_labels else service.guard == "labels") and self.labels(service),
            "x-shoal": self.shared_keys(service),
        }
        return keys | {name: value for name, value in optional.items() if value}

    def container(self, service: Service) -> Document:
        """The native keys that services, sidecars and jobs share."""
        keys: Document = {"command": self.arguments(service), "env": self.environment(service), "cpus": 0.01, "memory": "32MiB"}
        if self.has_image:
            is_pod = service.role in ("web", "sidecar") and "sidecar" in self.project.services
            keys["image"] = {"name": self.image(service), "override_entrypoint": True} if is_pod else self.image(service)
        if service.role != "sidecar" and self.project.network != "host":
            keys["private_network"] = [f"{self.project.name}/{it}" for it in self.networks(service)]
        return keys

    def native_service(self, service: Service) -> Document:
        project, role, shared = self.project, service.role, self.shared_keys(service)
        keys: Document = self.container(service) | {"instances": service.instances}
        keys |= shared | {"env": keys["env"] | shared.get("env", {})}
        awaited = self.peers(service) + ["migrate"] * (role == "web" and "migrate" in project.services)
        keys["depends_on"] = [project.services[it].id for it in awaited]
        if role in FINITE:
            return keys | {"oneshot": True}
        ports: dict[str, Document] = {"published": {"publish": project.port(role)}, "fixed": {"host": project.port(role)}, "random": {"host": True}}
        ports["loopback"] = ports["published"] | {"publish_address": "127.0.0.1"}
        is_used = any(role in self.peers(it) for it in project.services.values())
        keys["ports"] = {"http": self.main_port(service) | ports.get("published" if is_used and not self.has_image else service.port, {})}
        if service.port == "udp":
            keys["ports"]["udp"] = ports["published"] | {"container": self.listen(role), "protocol": "udp"}
        if service.has_check:
            keys["health"] = {"http": "/", "port": "http", "interval": "3s", "failures": 10}
        data, content = keys["env"].get("DATA"), {"content": f"content-{service.content}"}
        secret = f"{project.name}/{role}-key"
        stores = {"named": {"path": data, "source": self.source()}, "sized": {"path": data, "size": "16MiB"}}
        stores["host"] = {"path": data, "host": str(self.host_directory)}
        mounts = {
            "cache": {"path": "/cache", "source": f"{role}-cache"},
            "file": {"path": SHOWN["file"], "file": content, "read_only": True},
            "directory": {"path": "/etc/app", "files": {"app.conf": content}, "read_only": True},
            "secret": {"path": SHOWN["secret"], "secret": secret} if self.has_image else {},
        }
        keys["volumes"] = [it for it in (stores.get(service.store), mounts.get(service.mount)) if it]
        if service.mount == "template":
            keys["templates"] = {SHOWN["template"]: content}
        if service.mount == "tmpfs":
            keys["tmpfs"] = ["/scratch"]
        if service.mount == "secret" and not self.has_image:
            keys["env"]["SECRET"] = {"secret": secret}
        if role == "web" and "sidecar" in project.services:
            keys["sidecars"] = {"sidecar": self.container(project.services["sidecar"])}
        return keys

    def definition(self, service: Service) -> Document:
        return self.compose_service(service) if self.is_compose and service.role != "job" else self.native_service(service)

    def is_server(self, service: Service) -> bool:
        """Whether a Compose service is a server, which decides its defaults for restarts and updates."""
        dependents = (it for it in self.project.services.values() if service.name in self.definition(it).get("depends_on", {}))
        return self.is_compose and (any(self.definition(service).get(it) for it in ("ports", "expose", "healthcheck")) or any(dependents))

    def documents(self) -> dict[str, Document]:
        """The files to apply, by name."""
        project, services = self.project, self.project.services
        job = {"job": {f"{project.name}_job": self.container(services["job"]) | {"disk": "1MiB"}}} if "job" in services else {}
        if not self.is_compose:
            listed = [it for it in services.values() if it.role not in ("job", "sidecar")]
            return {"services.yaml": {"service": {it.id[1:]: self.native_service(it) for it in listed}} | job}
        declarations = {"external": {"external": True, "name": f"{project.name}_legacy"}, "driver": {"driver": "rexray"}}
        # In a site, a small directory with files is read-only unless the file chooses a volume, as the warning advises.
        path = {"directory": f"./{self.source()}", "nested": f"./{self.source()}/db"}.get(services["db"].store)
        compose = {
            "x-shoal": {"mounts": {path: "volume"}} if path and services["db"].site else {},
            "name": "" if project.origin else project.name,
            "services": {it.name: self.compose_service(it) for it in services.values() if it.role != "job"},
            "volumes": {f"{role}-cache": {} for role, it in services.items() if it.mount == "cache"}
            | ({self.source(): declarations.get(services["db"].wrong_store, {})} if services["db"].store in ("named", "subpath") else {}),
            "secrets": {f"{role}-key": {"file": f"./{role}/app.conf"} for role, it in services.items() if it.mount == "secret"},
            "networks": {"front": {}, "back": {"internal": True}} if project.network == "split" else {},
        }
        return {"compose.yaml": {name: value for name, value in compose.items() if value}} | ({"job.yaml": job} if job else {})

    def contents(self) -> dict[str, str]:
        """All files of the project's directory. JSON is also YAML."""
        mounted = {f"{role}/app.conf": f"content-{it.content}" for role, it in self.project.services.items() if it.mount in SHOWN}
        for role, service in self.project.services.items():
            if service.mount == "bundle":
                mounted |= {f"{role}-site/app.conf": f"content-{service.content}", f"{role}-site/padding": "x" * (BUNDLE_BYTES + 1)}
        seeds = {"file": {"rows.txt": "# rows\n"}, "settings": {"settings/db.conf": "# settings\n"}, "nested": {"data/db/db.conf": "# db\n"}}
        mounted |= seeds.get(self.project.services["db"].store, {})
        return mounted | {name: json.dumps(it) for name, it in self.documents().items()}
