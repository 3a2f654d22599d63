"""What the operator wants to run, and the generator of projects and edits. `files.py` writes it down for Shoal."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from draws import Draws

# The remote site, and the site that the central agents of some seeds belong to.
REMOTE, HOME = "shop-1", "home"
ROLES = ("db", "web", "proxy", "worker", "auth", "sidecar", "backup", "migrate", "seed", "job")
# These write one row to the database, and exit.
FINITE = ("migrate", "seed", "job")
PEERS = {"web": ["db"], "worker": ["db", "web"], "proxy": ["web"], "sidecar": ["web"]} | {it: ["db"] for it in FINITE}
# The mounts whose `content` a page shows, with the path of that file.
SHOWN = {"file": "/etc/app.conf", "template": "/etc/app.conf", "secret": "/run/secrets/key"}
SHOWN |= {"directory": "/etc/app/app.conf", "bundle": "/etc/app/app.conf"}
SHOWN |= {"writable_file": SHOWN["file"], "writable_directory": SHOWN["directory"]}
# The stores that are a part of a directory or of a volume. A backup service reads the whole.
PARTS = ("nested", "subpath")
# The stores that look like configuration: one mounted file, and a directory below /etc.
COPIES = ("file", "settings")
# Ordinary mistakes in a definition.
FLAWS = ("crash", "wrong_port", "unknown_image", "unknown_secret", "too_large", "no_such_rack", "typo")


@dataclass(frozen=True)
class Service:
    project: str
    # Identifies the service within its project, also after a rename.
    role: str
    name: str
    release: int = 1
    instances: int = 1
    site: str = ""
    has_check: bool = False
    has_container_name: bool = False
    # Whether it runs as another user than root, under an init process.
    is_unprivileged: bool = False
    # Whether an update must start a new instance before it stops an old one.
    must_surge: bool = False
    # Where a database keeps its rows: named, directory, anonymous, image, host, sized, or one of `PARTS` and `COPIES`.
    store: str = ""
    # A store that is not the database's: typo, external (which does not exist) or driver (which Shoal does not have).
    wrong_store: str = ""
    # scheduled or failover
    snapshots: str = ""
    # Another mount: cache, tmpfs, or one of `SHOWN`.
    mount: str = ""
    content: int = 1
    # published, udp, loopback, fixed (on its own agent) or random
    port: str = ""
    # http, tls or path
    route: str = ""
    # password, allowlist, forward, or labels (of Traefik)
    guard: str = ""
    flaw: str = ""

    @property
    def key(self) -> str:
        return f"{self.project}/{self.role}"

    @property
    def id(self) -> str:
        """Shoal's name of the service."""
        return f"/{self.project}/{self.name}"

    @property
    def hostname(self) -> str:
        return f"{self.role}.{self.project}.test"

    @property
    def is_protected(self) -> bool:
        return bool(self.route and self.guard)

    @property
    def needs_second_writer(self) -> bool:
        """Whether Shoal refuses this number of instances without `--allow-second-writer`."""
        return self.mount == "cache" and self.has_container_name and self.instances > 1

    @property
    def page(self) -> list[str]:
        shown = [f"content-{self.content}"] * (self.mount in SHOWN)
        return [self.key, str(self.release), *shown]


@dataclass(frozen=True)
class Project:
    name: str
    number: int
    # compose or native
    form: str
    # private, split (with an internal network for the database) or host
    network: str
    services: Mapping[str, Service] = field(default_factory=dict)
    password: str = "first"
    is_stopped: bool = False
    # Whether Traefik's labels describe its routes.
    has_labels: bool = False
    # Where a Compose project without `name` comes from: a git repository, or only a path.
    origin: str = ""

    def edit(self, role: str, **changes: Any) -> "Project":
        return replace(self, services={**self.services, role: replace(self.services[role], **changes)})

    def without(self, role: str) -> "Project":
        return replace(self, services={own: it for own, it in self.services.items() if own != role})

    def count(self, role: str) -> int:
        """How many servers of this role should run."""
        owner = self.services.get("web" if role == "sidecar" else role)
        return 0 if self.is_stopped or role in FINITE or role not in self.services or not owner else owner.instances

    def servers(self) -> list[Service]:
        return [it for it in self.services.values() if self.count(it.role)]

    def targets(self) -> list[str]:
        """The roles of the running services that commands can name."""
        return [it.role for it in self.servers() if it.role != "sidecar"]

    def port(self, role: str) -> int:
        """The service's port on machines."""
        return 10000 + self.number % 1000 * 10 + ROLES.index(role)

    @property
    def keys(self) -> set[str]:
        return {it.key for it in self.services.values()}


def options(project: Project, role: str, sites: list[str]) -> dict[str, dict[Any, float]]:
    """The values that each property of a service can take, with their weights."""
    is_compose, is_private = project.form == "compose", project.network != "host"
    mounts = {"": 2, "cache": 2, "tmpfs": 1, "file": 1, "directory": 1, "secret": 2, "bundle" if is_compose else "template": 1}
    mounts |= {"writable_file": 1, "writable_directory": 1} if is_compose else {}
    mounts = mounts if is_compose or is_private else {"": 1, "secret": 1}
    result: dict[str, dict[Any, float]] = {}
    if role in (*FINITE, "sidecar", "backup"):
        return result
    result |= {"mount": dict(mounts), "has_check": {False: 1, True: 2}}
    # The others find their neighbours at a port of their own machine, of which Shoal knows nothing.
    if is_compose or is_private:
        result["site"] = dict.fromkeys(["", *sites], 1)
    if role == "db":
        result["snapshots"] = {"": 2, "scheduled": 3, "failover": 2}
    elif is_private or not is_compose:
        result["instances"] = {1: 3, 2: 2, 3: 1}
    if is_compose:
        result["has_container_name"] = {False: 2, True: 1}
    if is_compose and role != "db":
        result["is_unprivileged"] = {False: 1, True: 1}
    if role in ("web", "proxy") and (is_private or not is_compose):
        result["route"] = {"": 1, "http": 3, "tls": 1, "path": 1}
        result["guard"] = {"": 3, "password": 3, "allowlist": 1, "forward": 1} | ({"labels": 1} if is_compose else {})
        if is_private:
            result["port"] = {"": 3, "published": 3, "fixed": 1, "random": 2, "udp": 1, "loopback": 1}
    return result


def generate(draws: Draws, number: int, sites: list[str]) -> Project:
    """A project whose services are in one place. Most combinations that Shoal objects to come from later edits."""
    name = f"{draws.pick('name', ['shop', 'blog', 'wiki', 'till'])}{number}"
    form = draws.pick("form", {"compose": 2, "native": 1})
    project = Project(name, number, form, draws.pick("network", {"private": 4, "split": 2, "host": 1.5}))
    site = draws.pick("site", {"": 2} | dict.fromkeys(sites, 1))
    optional = ["worker", "migrate", *(["seed"] if form == "compose" else [])]
    if project.network != "host":
        optional += ["proxy", "auth", "sidecar", *(["job"] if not site else [])]
    roles = ["db", "web", *(it for it in optional if draws.chance(it, 0.3))]
    stores = {"named": 4, "directory": 3, "anonymous": 1, "image": 1, "host": 2} | dict.fromkeys(PARTS, 1)
    # In a site, such a mount is read-only, and the database could not start.
    stores |= {} if site else dict.fromkeys(COPIES, 1)
    if form == "native":
        stores = {"named": 2, "sized": 2, "host": 1} | ({"image": 1} if project.network != "host" else {})
    store = draws.child("db").pick("store", stores)
    roles += ["backup"] * (store in PARTS)
    services = {}
    for role in roles:
        own = draws.child(role)
        values: dict[str, Any] = {key: own.pick(key, it) for key, it in options(project, role, sites).items()} | {"site": site}
        service = Service(name, role, role, store=store * (role == "db"), **values)
        services[role] = service if own.chance("careless", 0.1) else careful(service, project, roles)
    origin = draws.pick("origin", {"": 2, "git": 2, "path": 1}) if form == "compose" else ""
    return replace(project, services=services, origin=origin)


def careful(service: Service, project: Project, roles: list[str]) -> Service:
    if service.instances > 1:
        service = replace(service, has_container_name=False, port="published" if service.port == "fixed" else service.port)
    if not service.route or project.network == "host" or service.guard == "forward" and "auth" not in roles:
        service = replace(service, guard="")
    if service.guard:
        service = replace(service, port="", guard="password" if service.guard == "labels" else service.guard)
    if service.store in ("host", *COPIES):
        service = replace(service, snapshots="")
    if service.snapshots == "failover" and service.store != "named":
        service = replace(service, snapshots="scheduled")
    return service


def edited(draws: Draws, project: Project, sites: list[str]) -> Project:
    """Gives one property of one service another value."""
    choices = {(role, key): it for role in project.targets() for key, it in options(project, role, sites).items()}
    # Ports, routes, places and copies have more consequences than the other properties.
    minor = ("mount", "has_check", "has_container_name", "is_unprivileged")
    role, key = draws.pick("property", {it: 1 if it[1] in minor else 3 for it in choices})
    current = getattr(project.services[role], key)
    return project.edit(role, **{key: draws.pick("value", {it: weight for it, weight in choices[role, key].items() if it != current})})


def released(draws: Draws, project: Project, release: int) -> Project:
    """A new release of some services, or new contents of their mounts."""
    first = draws.pick("released", project.targets())
    for role, service in project.services.items():
        if role == first or draws.chance(f"also {role}", 0.25):
            # The secret of a native service is not part of its file.
            is_in_file = service.mount in SHOWN and (service.mount != "secret" or project.form == "compose")
            key = "content" if is_in_file and draws.chance(f"content {role}", 0.5) else "release"
            project = project.edit(role, **{key: release})
    return project
