// The two `shoal dev` clusters that the tests share. Each starts when a test first needs it.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

import { OpenApi } from "./openapi.js";
import { binary } from "./tools.js";
import { DEADLINE_MS, until } from "./wait.js";

const PORTS = (process.env.SHOAL_CONSOLE_PORTS ?? "14050,14060").split(",");
const RESOURCES = `cpus:4;mem:4096;disk:8192;${process.env.SHOAL_TASK_PORTS ?? "ports:[24000-24999]"}`;

const started = [];
let plain, secure;

/** One master, two agents and a site of three, without authentication. */
export const plainCluster = () => (plain ??= new Cluster(PORTS[0], ["--agents=2", "--sites=1"]).ready());
/** Three masters and one agent, with TLS and tokens. */
export const secureCluster = () => (secure ??= new Cluster(PORTS[1], ["--masters=3", "--tls"]).ready());
export const stopClusters = () => Promise.all(started.map((cluster) => cluster.stop()));

class Cluster {
  /** The base URL of the first master. */
  url;
  /** The base URL of each node, by its name. */
  nodes = {};
  /** The admin token, if the cluster needs tokens. */
  token;
  /** The document that the cluster serves. */
  openApi;
  /** The operations that have returned a success to `request`. */
  succeeded = new Set();
  /** The faults of responses since the last `assertConforms`. */
  faults = new Set();
  #directory = mkdtempSync(`${tmpdir()}/shoal-console-`);
  #data = `${this.#directory}/data`;
  #environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SHOAL_")));
  #dev;
  #ca;

  constructor(port, flags) {
    const scheme = flags.includes("--tls") ? "https" : "http";
    this.url = `${scheme}://127.0.0.1:${port}`;
    this.#environment.XDG_CONFIG_HOME = this.#directory;
    this.#dev = spawn(binary, ["dev", ...flags, `--http=127.0.0.1:${port}`, `--data=${this.#data}`, `--resources=${RESOURCES}`], {
      env: this.#environment,
      stdio: ["ignore", "pipe", openSync(`${this.#directory}/dev.log`, "w")],
    });
    process.on("exit", () => this.#dev.kill());
    started.push(this);
  }

  async ready() {
    await new Promise((resolve, reject) => {
      const fail = (error) => reject(new Error(`shoal dev did not start: ${error}\n${readFileSync(`${this.#directory}/dev.log`)}`));
      this.#dev.on("error", fail).on("exit", (code) => this.openApi || fail(`exit code ${code}`));
      setTimeout(() => this.openApi || fail("timeout"), 2 * DEADLINE_MS).unref();
      createInterface(this.#dev.stdout).on("line", (line) => {
        const [, name, address] = /^node (\S+) .*? http (\S+)/.exec(line) ?? [];
        if (name) this.nodes[name] = `${new URL(this.url).protocol}//${address}`;
        if (line.startsWith("api ")) resolve();
      });
    });
    if (this.url.startsWith("https")) {
      const context = readFileSync(`${this.#data}/admin.toml`, "utf8");
      [this.#ca] = /-----BEGIN.*CERTIFICATE-----/s.exec(context);
      [, this.token] = /^token = "(.*)"/m.exec(context);
      this.#environment.SHOAL_CONTEXT = `${this.#data}/admin.toml`;
    } else {
      this.#environment.SHOAL_ADDR = new URL(this.url).host;
    }
    this.openApi = new OpenApi((await this.#send("GET", `${this.url}/shoal/v1/openapi.json`, {})).text);
    return this;
  }

  /** Runs a command such as `shoal("drain", "agent2")`, and returns its output. It must succeed. */
  async shoal(...words) {
    const options = { env: this.#environment, cwd: this.#directory, timeout: DEADLINE_MS };
    return (await promisify(execFile)(binary, words, options)).stdout;
  }

  /** Runs `shoal dev kill|start NODE` or `shoal dev cut|heal SITE`. */
  dev(verb, name) {
    return this.shoal("dev", verb, name, `--data=${this.#data}`);
  }

  /** Sends a request to a route below /shoal/v1/. With `isEnough`, it closes a stream when that accepts the text so far. */
  async request(method, route, { base = this.url, ...options } = {}) {
    const response = await this.#send(method, `${base}/shoal/v1/${route}`, options);
    this.record(response);
    if (response.status < 300) this.succeeded.add(this.openApi.find(method, response.url)?.name);
    return response;
  }

  /** The response to a GET, parsed if it is JSON. It must succeed. */
  async get(route, options) {
    return bodyOf(await this.request("GET", route, options));
  }

  /** The same for a POST. */
  async post(route, body = {}, options = {}) {
    return bodyOf(await this.request("POST", route, { body, ...options }));
  }

  /** Reads a route until `condition` accepts the response, and returns that response. */
  until(route, condition = () => true, options = {}) {
    return until(`${route} meets ${condition}`, async () => {
      const body = await this.get(route, options);
      assert(condition(body), JSON.stringify(body).slice(0, 2000));
      return body;
    });
  }

  /** Checks a response against the OpenAPI document. */
  record(response) {
    for (const fault of this.openApi.faults(response)) this.faults.add(fault);
  }

  /** Fails if a response since the last call differed from the OpenAPI document. */
  assertConforms() {
    const faults = [...this.faults];
    this.faults.clear();
    assert(faults.length === 0, faults.slice(0, 30).join("\n"));
  }

  async stop() {
    if (this.#dev.kill()) await once(this.#dev, "exit");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #send(method, url, { body, token = this.token, isEnough }) {
    const [type, bytes] = body instanceof Uint8Array ? ["application/x-tar", body] : ["application/json", JSON.stringify(body)];
    const headers = { ...(token && { authorization: `Bearer ${token}` }), ...(body && { "content-type": type }) };
    const options = { method, headers, ca: this.#ca, agent: false, signal: AbortSignal.timeout(DEADLINE_MS) };
    const request = (url.startsWith("https") ? https : http).request(url, options).end(bytes);
    const [response] = await once(request, "response");
    let text = "";
    for await (const piece of response.setEncoding("utf8")) {
      text += piece;
      if (isEnough?.(text)) break;
    }
    return { method, url, status: response.statusCode, contentType: response.headers["content-type"], text };
  }
}

function bodyOf({ method, url, status, contentType, text }) {
  assert(status < 300, `${method} ${url} returned ${status}: ${text}`);
  return contentType?.startsWith("application/json") ? JSON.parse(text) : text;
}
