"""A pipeline without stored secrets deploys Socket.IO and gRPC services under a wildcard certificate. A release that
answers 500 rolls back by itself, and a signed-in viewer sees why in the console.

Usage: story.py SHOAL [SCREENSHOT]. Needs root and `.ci/tools acme oidc realtime`.
"""

import contextlib
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from acme_zone import WILDCARD, AcmeZone, presented
from hosts import Cluster, isolate, run
from oidc import AUDIENCE, PIPELINE, TOOLS, Browser, Provider, Workstation, console_url
from testbed import CheckError, check, step, until, workspace

REASON = "above the max_error_rate of 5%"
PROGRAM = """
const [role, argument] = process.argv.slice(2), { once } = require("events"), assert = require("assert");
const grpc = require("@grpc/grpc-js"), port = process.env.PORT_HTTP;
const methods = { echo: { path: "/shop.Stock/Echo", requestStream: true, responseStream: true,
  requestSerialize: Buffer.from, responseSerialize: Buffer.from, requestDeserialize: String, responseDeserialize: String } };
const agent = new (require("https").Agent)({
  lookup: (_, options, done) => options.all ? done(null, [{ address: argument, family: 4 }]) : done(null, argument, 4) });
({
  chat() {
    const server = require("http").createServer((request, response) =>
      response.writeHead(request.url === "/health" ? 200 : Number(argument)).end());
    require("socket.io")(server.listen(port)).on("connection", (socket) => socket.on("echo", (text, reply) => reply(text)));
  },
  stock() {
    const server = new grpc.Server();
    server.addService(methods, { echo: (call) => call.on("data", (text) => call.write(text)).on("end", () => call.end()) });
    server.bindAsync(`0.0.0.0:${port}`, grpc.ServerCredentials.createInsecure(), assert.ifError);
  },
  async clients() {
    setTimeout(() => assert.fail("timed out"), 60000);
    for (const upgrade of [false, false, false, true, true, true]) {
      const socket = require("socket.io-client")("https://chat.apps.test", { agent, upgrade, reconnection: false, forceNew: true });
      socket.on("connect_error", assert.ifError);
      if (upgrade) await once(socket.io.engine, "upgrade");
      for (const text of "abcde") assert.equal(await socket.emitWithAck("echo", text), text);
      socket.close();
    }
    const credentials = grpc.credentials.createSsl(require("fs").readFileSync(process.env.NODE_EXTRA_CA_CERTS));
    const names = { "grpc.ssl_target_name_override": "stock.apps.test", "grpc.default_authority": "stock.apps.test" };
    const call = new (grpc.makeClientConstructor(methods))(`ipv4:${argument}:443`, credentials, names).echo();
    for (const text of "abcde") {
      call.write(text);
      assert.deepEqual(await once(call, "data"), [text]);
    }
    assert.equal((await once(call.end(), "status"))[0].code, grpc.status.OK);
    process.exit();
  },
})[role]();
"""


class Shop:
    def __init__(self, cluster: Cluster, zone: AcmeZone) -> None:
        self.cluster, self.zone, self.directory = cluster, zone, cluster.directory / "shop"
        # Tasks run as `nobody`, which may have no access to the originals.
        shutil.copytree(TOOLS / "realtime", self.directory)
        (self.directory / "shop.js").write_text(PROGRAM)
        self.command = [str(shutil.copy(str(shutil.which("node")), self.directory)), f"{self.directory}/shop.js"]

    def release(self, code: int) -> Path:
        """The definition of a release whose page has this status code."""
        file, command = self.directory / "shop.toml", " ".join(self.command)
        file.write_text(f"""[service."shop/chat"]
            command = "exec {command} chat {code}"
            instances = 2
            ports.http = {{ hostnames = ["chat.apps.test"], tls = true, http.sticky = true }}
            health = {{ http = "/health", interval = "1s", failures = 60 }}
            update = {{ surge = "100%", max_error_rate = "5%" }}
            [service."shop/stock"]
            command = "exec {command} stock"
            instances = 2
            ports.http = {{ hostnames = ["stock.apps.test"], tls = true, http.protocol = "grpc" }}
            health = {{ tcp = true, interval = "1s", failures = 60 }}""")
        return file

    def visit(self, address: str) -> str:
        # The cookie binds this client to an old instance during an update.
        jar = f"{self.directory}/cookies"
        target = ["-b", jar, "-c", jar, "--resolve", f"chat.apps.test:443:{address}", "https://chat.apps.test/"]
        return run("curl", "-sSm20", "--noproxy", "*", "-w%{http_code}", "--cacert", self.zone.root, *target)

    def check_clients(self) -> None:
        addresses = [host.address for host in self.cluster.hosts]
        until("every ingress serves the page", lambda: all(self.visit(it) == "200" for it in addresses * 4))
        for address in addresses:
            names = presented(address, "stock.apps.test", self.zone.root)["subjectAltName"]
            check(names == (("DNS", WILDCARD),), f"the certificate is for {names}")
            run(*self.command, "clients", address, env={"NODE_EXTRA_CA_CERTS": str(self.zone.root)})
            step(f"{address} served 6 of 6 Socket.IO sessions and a bidirectional gRPC stream")


def bad_release(shop: Shop, runner: Workstation) -> None:
    step("a release that answers 500 rolls back")
    with ThreadPoolExecutor() as pool:
        applied = pool.submit(runner.shoal, "apply", "--wait", shop.release(500), status=1)
        while not applied.done():
            with contextlib.suppress(CheckError):
                shop.visit(shop.cluster.hosts[0].address)
            time.sleep(0.1)
    check("was rolled back" in applied.result() and REASON in applied.result(), applied.result())
    check(PIPELINE in runner.shoal("history", "shop/chat"), "the history does not name the pipeline")


def main() -> None:
    isolate()
    with (
        workspace("ingress-story") as directory,
        Cluster(Path(sys.argv[1]), directory, agents=1) as cluster,
        AcmeZone(directory) as zone,
        Provider(cluster) as provider,
        Browser() as browser,
    ):
        cluster.shoal("ingress", "enable")
        zone.grant_wildcard(cluster, "/shop")
        provider.register()
        provider.rule("staff", "--claim=groups=staff", "--role=viewer")
        provider.rule("ci", f"--audience={AUDIENCE}", f"--subject={PIPELINE}", "--role=deployer", "--prefix=/shop")

        step("the pipeline signs in and deploys")
        shop, runner = Shop(cluster, zone), Workstation(cluster, "runner")
        runner.shoal("login", *runner.flags, id_token=provider.pipeline_token())
        runner.shoal("apply", "--wait", shop.release(200))
        shop.check_clients()
        bad_release(shop, runner)
        shop.check_clients()

        step("a viewer signs in and sees why")
        screenshot = Path(sys.argv[2]) if sys.argv[2:] else None
        browser.sign_in(f"{console_url(cluster)}#/services/shop%2Fchat", "ann", REASON, screenshot)
    step("passed")


if __name__ == "__main__":
    main()
