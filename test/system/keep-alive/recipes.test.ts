/** The recipes of docs/operations/keep-alive.md without systemd and without a drain: what the hook's signal does to a server. */
import { execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Topology } from "../../support/topology.ts";
import { until } from "../../support/until.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { Program } from "./program.ts";
import { ports } from "./protocol.ts";
import { backendCommand, haproxyConfiguration, page } from "./servers.ts";

const withinMs = 60_000;
const answersInRow = 10;

/** It prints its own port for each answer, and dies of a failed request. */
const client = (scheme: string): string => `import { Agent, get } from "node:${scheme}";
const agent = new Agent({ keepAlive: true, rejectUnauthorized: false });
const ask = () => get({ host: "127.0.0.1", port: 80, agent }, (response) => {
  console.log(response.socket.localPort);
  response.resume().on("end", () => setTimeout(ask, 50));
});
ask();`;

/**
 * Starts the server, and sends the hook's signal while a keep-alive client asks. Returns the number of the client's connections.
 * @param hook a part of the hook's block
 */
async function connectionsAround(
  hook: string,
  scheme: string,
  files: Readonly<Record<string, string>>,
  command: string,
): Promise<number> {
  await using topology = new Topology("recipe");
  const [host, cwd] = [topology.host("server"), topology.directory];
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const certificate = "req -x509 -newkey ed25519 -nodes -subj /CN=app -keyout key.pem -out cert.pem";
  execFileSync("openssl", certificate.split(" "), { cwd, stdio: "ignore" });
  const [program = "", ...args] = [...host.inside, "sh", "-c", command];
  const env = { ...process.env, npm_config_update_notifier: "false" };
  const server = spawn(program, args, { cwd, env, detached: true, stdio: ["ignore", "ignore", "inherit"] });
  // The process group stands for the unit.
  const group = -Number(server.pid);
  onTestFinished(() => {
    if (server.exitCode === null && server.signalCode === null) process.kill(group, "SIGKILL");
  });
  await until("the server", withinMs, () => host.sh(`ss -Hltn sport = ${ports.http1}`) !== "");
  await using asking = new Program([...host.inside, process.execPath, "--input-type=module", "-e", client(scheme)]);
  const untilAnswered = (count: number): Promise<void> =>
    until("answers", withinMs, () => asking.lines.length >= count || !asking.isRunning);
  await untilAnswered(answersInRow);
  const block = blockWith(page, hook);
  process.kill(block.includes("--kill-who=main") ? -group : group, `SIG${/--signal=(\w+)/.exec(block)?.[1]}`);
  await untilAnswered(asking.lines.length + 3 * answersInRow);
  expect([asking.isRunning, server.exitCode, server.signalCode], asking.text).toEqual([true, null, null]);
  return new Set(asking.lines).size;
}

it.each([
  ["http", "exec node server.mjs"],
  ["https", "exec node server.mjs"],
  ["http", "exec npm start"],
  ["https", "exec node cluster.mjs"],
  ["http", "node server.mjs; echo the script goes on"],
])("the recipe for Node.js closes an old connection once, with node:%s under `%s`", async (scheme, command) => {
  const plain = blockWith(page, "createServer");
  const withTls = `import { readFileSync as read } from "node:fs";\n${plain}`
    .replace('"node:http"', '"node:https"')
    .replace("createServer((", 'createServer({ key: read("key.pem"), cert: read("cert.pem") }, (');
  const files = {
    "server.mjs": scheme === "https" ? withTls : plain,
    "app.mjs": 'export const onRequest = (_, response) => response.end("ok");',
    "package.json": JSON.stringify({ scripts: { start: "node server.mjs" } }),
    "cluster.mjs": `import cluster from "node:cluster";
      if (cluster.isPrimary) for (const _ of [1, 2]) cluster.fork();
      else await import("./server.mjs");`,
  };
  expect(await connectionsAround(", app]", scheme, files, command)).toBe(2);
});

it.each([
  ["http", 2],
  ["tcp", 1],
])("with a reload of HAProxy in mode %s, a keep-alive client uses %i connections", async (mode, connections) => {
  const configuration = haproxyConfiguration.replace("mode http", `mode ${mode}`).replace(/^.* proto h2\n/m, "");
  const backend = `${backendCommand("one").join(" ")} & until [ -n "$(ss -Hltn sport = ${ports.backend})" ]; do sleep 0.1; done`;
  const command = `${backend}; exec haproxy -q -W -db -f haproxy.cfg`;
  const files = { "haproxy.cfg": configuration };
  expect(await connectionsAround("USR2, haproxy", "http", files, command)).toBe(connections);
});
