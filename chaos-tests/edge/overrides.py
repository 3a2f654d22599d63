"""Local overrides in a secure remote site: a cut, a power cut, the return of the uplink, and a restore of the masters.

Each release of `web` has another image, file, secret, template and sidecar. `db` is exclusive, has a named volume, and crash-loops
when the cut comes. `small` has given up the memory that its previous version needs.
"""

import json
import shutil
import signal
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from hosts import Cluster, Host, isolate
from images import Image, save
from sites import Site
from testbed import CheckError, check, spawn, until
from truth import Truth

WEB = """
[service."shop/web"]
site = "shop-1"
instances = 2
standby = 1
takeover_after = "15s"
image = "app:@"
command = '''cd $MESOS_SANDBOX; echo $(cat /release file-@ conf) $KEY >/tmp/index.html
httpd -f -p 8000 -h /tmp & trap exit TERM; wait'''
fetch = ["http://192.0.2.1:8000/file-@"]
env.KEY = { secret = "shop/key-@" }
templates.conf.content = "@ "
private_network = "default"
ports.http = { container = 8000, publish = 8080 }
health = { http = "/", interval = "1s" }
update = { watch = "1s" }
sidecars.helper = { image = "app:@", command = "sleep 900@ & trap exit TERM; wait" }
"""
OTHERS = """
[service."shop/db"]
site = "shop-1"
image = "app:@"
command = "echo @ >>/data/index.html; [ -e /data/poison-@ ] && exit 1; httpd -f -p 8000 -h /data & trap exit TERM; wait"
volumes = [{ path = "/data", source = "data" }]
exclusive = true
private_network = "default"
update = { watch = "1s" }

[service."shop/small"]
site = "shop-1"
command = "exec sleep 8000"
memory = "MEMORYMiB"
update = { watch = "1s" }
"""


class Shop:
    def __init__(self, cluster: Cluster, site: Site, files: Path) -> None:
        self.cluster, self.site, self.files = cluster, site, files

    def admin(self, line: str) -> str:
        return self.cluster.shoal(*line.split(), cwd=self.files)

    def local(self, box: Host, line: str) -> str:
        return box.run(box.binary, "--addr", f"unix:{box.directory / 'data'}", *line.split())

    def deploy(self, release: int, text: str) -> None:
        (self.files / f"file-{release}").write_text(f"{release}\n")
        save(Image(f"app:{release}", "app", [], {"/release": f"{release}\n"}, {}), self.files / "image.tar")
        self.admin("image load image.tar")
        self.admin(f"secret set /shop/key-{release} --file file-{release}")
        (self.files / "shop.toml").write_text(text.replace("@", str(release)).replace("MEMORY", str(64 // release)))
        self.admin("apply --wait shop.toml")

    def service(self, name: str) -> Any:
        time.sleep(0.5)
        services = json.loads(self.admin("site status shop-1 -o json"))["services"]
        return next(it for it in services if it["service"] == f"/shop/{name}")

    def count(self, command: str, boxes: list[Host]) -> int:
        return sum(line.startswith(command) for box in boxes for line in box.run("ps", "-eo", "args").splitlines())

    def serves(self, release: int, boxes: list[Host], why: str) -> None:
        def probe() -> bool:
            time.sleep(0.5)
            wget = ["busybox", "wget", "-Y", "off", "-qO-"]
            pages = [self.site.visit(*wget, f"http://{it.address}:8080/") for it in boxes * 2]
            check(all(page.split() == [str(release)] * 4 for page in pages), f"the pages are {pages}")
            return self.count(f"sleep 900{release}", boxes) == self.count("sleep 900", boxes) == 2

        began = time.monotonic()
        until(f"release {release} serves {why}", probe)
        print(f"release {release} serves {why}, in {time.monotonic() - began:.1f} s", flush=True)


def go_dark(shop: Shop) -> None:
    first = shop.site.boxes[0]
    shop.admin("exec shop/db -- touch /data/poison-2")
    with suppress(CheckError):
        shop.admin("exec shop/db -- killall httpd")
    until("db waits for its backoff", lambda: (backoff(shop) or 0) > 3 and shop.service("db")["tasks"])
    time.sleep(1)
    shop.site.cut()
    try:
        refusal = shop.local(first, "rollback shop/small")
    except CheckError as error:
        refusal = str(error)
    check("the previous version needs" in refusal, refusal)
    print(refusal)
    shop.local(first, "rollback --wait shop/db")
    starts = until("db answers", lambda: shop.local(first, "exec shop/web -- wget -qO- http://db:8000/")).split()
    check(starts[0] == starts[-1] == "1" and "2" in starts, f"db has started as {starts}")


def backoff(shop: Shop) -> Any:
    time.sleep(0.3)
    return json.loads(shop.admin("status shop/db -o json"))["service"].get("backoff_seconds")


def while_dark(shop: Shop) -> None:
    boxes = shop.site.boxes
    tasks = shop.service("web")["tasks"]
    away = next(box for box in boxes if box.name == tasks[0]["agent"])
    rest = [box for box in boxes if box is not away]
    away.power_off()
    shop.local(rest[0], "rollback shop/web")
    shop.serves(1, rest, "on an instance and the standby")
    away.power_on()
    away.start_node()
    shop.serves(1, boxes, "with the member that was away")
    shop.local(away, "suspend --wait shop/web")
    shop.local(away, "suspend --wait shop/small")
    for box in boxes:
        box.power_off()
    for box in boxes:
        box.power_on()
        box.start_node()
    for _ in range(30):
        time.sleep(1)
        check(shop.count("sleep 900", boxes) == 0, "a suspended service has started")
    print(shop.local(away, "status"))
    shop.local(rest[1], "resume shop/web")
    shop.serves(1, boxes, "after a suspension and a power cut")
    away.restart_node(signal.SIGKILL)
    shop.local(rest[0], "restart --wait shop/web")
    shop.serves(1, boxes, "after a restart")


def reconnect(shop: Shop) -> None:
    boxes, master = shop.site.boxes, shop.cluster.masters[0]

    def is_reported() -> bool:
        states = [(shop.service(name)["override"] or {}).get("state") for name in ("web", "db", "small")]
        return states == ["rolled back", "rolled back", "suspended"]

    shop.site.heal()
    until("masters know the overrides", is_reported)
    key = shutil.copy(master.directory / "recovery.key", shop.files)
    master.power_off()
    shutil.rmtree(master.directory)
    master.power_on()
    master.enrol("master", "restore", str(shop.files / "masters.backup"), "--recovery-key", str(key))
    until("restored masters know the overrides", is_reported)
    until("they see no process of small", lambda: shop.service("small")["tasks"][0]["state"] == "suspended")
    shop.admin("restart --wait shop/web")
    shop.serves(1, boxes, "in the masters' replacements")
    check("local_override" in shop.admin("status -o json"), "shoal status has no condition")
    print(shop.admin("status"), shop.admin("site status shop-1"))
    check(shop.count("sleep 8000", boxes) == 0, "masters have started a suspended service")
    shop.admin("site clear /shop/web")
    shop.serves(2, boxes, "after the override is cleared")
    shop.local(boxes[0], "suspend --wait shop/web")
    until("masters know the suspension", lambda: shop.service("web")["override"])
    shop.deploy(3, WEB + OTHERS)
    shop.serves(3, boxes, "after it is applied")
    until("no override is left", lambda: "local_override" not in shop.admin("status -o json"))


def main() -> None:
    isolate()
    directory = Path(tempfile.mkdtemp(prefix="overrides-"))
    print(f"the logs are in {directory}", flush=True)
    files = directory / "files"
    files.mkdir()
    settings = {"docker_registry": str(files)}
    with (
        Cluster(Path(sys.argv[1]), directory, 1, 0, "master", settings) as cluster,
        Site(cluster, 1) as site,
        Truth(cluster) as truth,
    ):
        site.watch(truth, "/shop/web")
        spawn(["busybox", "httpd", "-f", "-p", "192.0.2.1:8000", "-h", files], directory / "files.log")
        site.join()
        shop = Shop(cluster, site, files)
        try:
            shop.deploy(1, WEB + OTHERS)
            shop.deploy(2, WEB + OTHERS)
            shop.serves(2, site.boxes, "at first")
            time.sleep(15)
            shop.admin("backup masters.backup")
            for chapter in (go_dark, while_dark, reconnect):
                chapter(shop)
        except CheckError:
            with suppress(CheckError):
                print(shop.local(site.boxes[0], "status"), shop.admin("status"))
            raise
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
