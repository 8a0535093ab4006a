/** The recipes of docs/operations/keep-alive.md in a pair. The draining host is a container with this machine's systemd, Debian's units and baton's. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { repositoryRoot } from "../../check/files.ts";
import { vrrpInstance } from "../../support/keepalived.ts";
import { until } from "../../support/until.ts";
import { Lan } from "../../system/floating/lan.ts";
import type { ClientKind } from "../../system/keep-alive/clients.script.ts";
import { Clients } from "../../system/keep-alive/program.ts";
import { ports } from "../../system/keep-alive/protocol.ts";
import { backendCommand, haproxyConfiguration, page } from "../../system/keep-alive/servers.ts";
import { keepAlive } from "../../walkthrough/floating.ts";
import { boot } from "../../walkthrough/hosts.ts";
import { blockWith } from "../../walkthrough/quotes.ts";
import { retry, run, type Step, write } from "../../walkthrough/step.ts";

const withinMs = 120_000;
const answersInRow = 40;

const nginxConfiguration = (pidFile: string): string => `user www-data;
pid ${pidFile};
error_log stderr;
events {}
http {
  access_log off;
  server {
    listen ${ports.http1};
    listen ${ports.http2} http2;
    location / { proxy_pass http://127.0.0.1:${ports.backend}; }
  }
}
`;

const application = (name: string): string => `export const onRequest = (_, response) => response.end("${name}");
export const onWebSocket = (socket) => socket.on("message", () => socket.send("${name}"));
const method = { path: "/app/Who", requestDeserialize: String, responseSerialize: Buffer.from };
export const addServices = (server) => server.addService({ who: method }, { who: (_, done) => done(null, "${name}") });
`;

interface Recipe {
  readonly unit: string;
  /** The name that the agent finds for the server. It finds none among several programs of one unit and one user. */
  readonly program: string;
  /** The unit's file, unless Debian has one. */
  readonly unitFile?: string;
  /** A part of the recipe's block. */
  readonly hook: string;
  readonly clients: readonly ClientKind[];
  /** Starts the server at the host without systemd. */
  command(directory: string): string[];
}

const haproxy: Recipe = {
  ...{ unit: "haproxy", program: "haproxy", hook: "reload, haproxy", clients: ["pool", "http2"] },
  command: (directory) => ["haproxy", "-db", "-f", join(directory, "haproxy.cfg")],
};
const nginx: Recipe = {
  ...{ unit: "nginx", program: "nginx", hook: "reload, nginx", clients: ["browsers", "http2"] },
  command: (directory) => ["nginx", "-g", "daemon off;", "-c", join(directory, "nginx.conf")],
};
const node: Recipe = {
  ...{ unit: "app", program: "node", hook: "URG, app", clients: ["pool", "webSocket", "grpc"] },
  unitFile: "[Service]\nExecStart=/opt/baton/bin/node /share/lb1/server.mjs\n",
  command: (directory) => [process.execPath, join(directory, "server.mjs")],
};
const npm: Recipe = {
  ...node,
  program: "",
  unitFile: `[Service]
WorkingDirectory=/share/lb1
Environment=npm_config_update_notifier=false
ExecStart=/opt/baton/bin/node /share/npm/bin/npm-cli.js start
`,
};

const smallRoot = `mkdir -p usr etc/systemd/system etc/haproxy etc/nginx etc/keepalived opt/baton var/lib/nginx var/log/nginx var/lib/haproxy
ln -s usr/bin usr/sbin usr/lib usr/lib64 . && cp /usr/lib/os-release /etc/passwd /etc/group etc && systemd-id128 new >etc/machine-id
cp -r ${repositoryRoot}/packaging/systemd/*.service* etc/systemd/system`;

function writeServers(directory: string, name: string, checkout: string, pidFile: string): void {
  mkdirSync(directory, { recursive: true });
  symlinkSync(join(checkout, "node_modules"), join(directory, "node_modules"));
  const files = {
    "haproxy.cfg": `${haproxyConfiguration}global\n  user www-data\n`,
    "nginx.conf": nginxConfiguration(pidFile),
    "server.mjs": ["onRequest", "WebSocketServer", "ServerCredentials"].map((part) => blockWith(page, part)).join("\n"),
    "package.json": JSON.stringify({ scripts: { start: `${checkout}/bin/node server.mjs` } }),
    "app.mjs": application(name),
  };
  for (const [file, text] of Object.entries(files)) writeFileSync(join(directory, file), text);
}

/** Returns a function that types steps at lb1. */
async function startPair(lan: Lan): Promise<(...steps: readonly Step[]) => Promise<void>> {
  const share = lan.directory("share");
  const root = join(share, "root");
  writeServers(join(share, "lb1"), "lb1", "/opt/baton", "/run/nginx.pid");
  writeServers(lan.directory("servers"), "lb2", repositoryRoot, lan.directory("nginx.pid"));
  mkdirSync(root);
  execFileSync("sh", ["-ec", 'cp -r "$(dirname "$(realpath "$(command -v npm)")")/.." npm'], { cwd: share });
  execFileSync("sh", ["-ec", smallRoot], { cwd: root });
  const terminal = await boot(
    { root, share, checkout: repositoryRoot },
    { name: "lb1", namespace: lan.namespaceOf("lb1") },
  );
  const perform = async (...steps: readonly Step[]): Promise<void> => {
    for (const step of steps) await terminal.perform(step);
  };
  for (const host of lan.hosts) lan.start(`backend-${host}`, host, ...backendCommand(host));
  lan.startKeepalived("lb2", 100);
  await lan.floating("lb2", "add", lan.address, "--peer", lan.own("lb1"), "--keep", "planned");
  lan.startAgent("lb2");
  await perform(
    run("PATH=$PATH:/opt/baton/bin && cp lb1/haproxy.cfg /etc/haproxy && cp lb1/nginx.conf /etc/nginx"),
    write("/etc/keepalived/keepalived.conf", `${vrrpInstance({ priority: 150, addresses: [`${lan.address}/24`] })}\n`),
    run("systemctl daemon-reload && systemctl start keepalived"),
    run(`baton floating add ${lan.address} --peer ${lan.own("lb2")} --keep planned`, /^The agent runs\.$/m),
    run("cp /etc/baton/agent.yaml plain.yaml"),
  );
  return perform;
}

test("each recipe ends a drain under systemd without a failed request, also at shutdown (V32, V33)", {
  timeout: 900_000,
}, async () => {
  const lan = new Lan(4);
  onTestFinished(() => lan[Symbol.asyncDispose]());
  const perform = await startPair(lan);
  const configure = (hook: string): Step[] => [
    run("cp plain.yaml /etc/baton/agent.yaml"),
    write(">/etc/baton/agent.yaml", blockWith(page, hook)),
    keepAlive.restart,
  ];
  const serve = async ({ unit, unitFile, command, clients }: Recipe): Promise<Clients> => {
    lan.start(unit, "lb2", ...command(lan.directory("servers")));
    if (unitFile !== undefined) await perform(write(`/etc/systemd/system/${unit}.service`, unitFile));
    await perform(run(`systemctl daemon-reload && systemctl start ${unit}`));
    const lastPort = clients.includes("grpc") ? ports.grpc : ports.http2;
    await until(unit, withinMs, () => lan.hosts.every((host) => lan.sh(host, `ss -Hltn sport = ${lastPort}`) !== ""));
    await lan.untilHeldBy("lb1");
    const busy = new Clients(lan.inside("far"), lan.address, ...clients);
    onTestFinished(() => busy[Symbol.asyncDispose]());
    await busy.untilServedBy("lb1", answersInRow);
    return busy;
  };

  for (const recipe of [haproxy, nginx, node, npm]) {
    const busy = await serve(recipe);
    const asAgent = "setpriv --bounding-set -all,+net_admin,+net_raw /opt/baton/bin/node";
    const script = "/opt/baton/test/soak/drains/program.script.ts";
    await perform(run(`${asAgent} ${script} ${lan.address}`, new RegExp(`^${recipe.program}$`)));
    if (recipe === haproxy) await perform(keepAlive.drainInVain, run("baton resume"));
    await perform(
      ...configure(recipe.hook),
      recipe === haproxy ? keepAlive.drain : { ...keepAlive.drain, shownAt: [] },
    );
    await busy.untilServedBy("lb2", answersInRow);
    expect(busy.failures, recipe.unit).toEqual([]);
    await busy[Symbol.asyncDispose]();
    await perform(run("baton resume"), run(`systemctl stop ${recipe.unit}`));
    await lan.kill(recipe.unit, "SIGTERM");
  }

  const busy = await serve(haproxy);
  const warning = /the drainHook would fail at a shutdown/;
  await perform(
    ...configure(haproxy.hook),
    run("baton drain-at-shutdown 1m", warning),
    run("baton doctor || true", warning),
    ...configure("USR2, haproxy"),
    run("baton drain-at-shutdown 1m", /^This host drains at shutdown[^\n]*$/),
    retry("baton floating", / ok$/m),
  );
  const reload = "[Service]\nExecStop=-sh -c 'systemctl reload haproxy >/share/reload.txt 2>&1'\n";
  await perform(
    write("/etc/systemd/system/baton-shutdown.service.d/reload.conf", reload),
    run("systemctl daemon-reload"),
  );
  // The shell ends first, because systemd would wait for it.
  await perform(run('systemd-run sh -c "tail --pid=$$ -s 0.1 -f /dev/null; systemctl poweroff"'));
  await expect(perform(run("exit"))).rejects.toThrow("the shell has ended");
  await until("the shutdown", withinMs, () => lan.sh("lb1", `ss -Hltn sport = ${ports.http1}`) === "");
  await busy.untilServedBy("lb2", answersInRow);
  expect(busy.failures).toEqual([]);
  expect(readFileSync(join(lan.directory("share"), "reload.txt"), "utf8")).toContain("is destructive");
});
