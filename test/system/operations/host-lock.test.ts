/** Only a process with privileges keeps an agent from starting. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { stringify } from "yaml";
import { repositoryRoot } from "../../check/files.ts";
import { unpackCheckout } from "../../support/checkout.ts";
import { hasVariants } from "../../support/variants.ts";
import { runToEnd, Service } from "../bad-service.ts";
import { Namespace } from "../kernel/namespace.ts";
import { until } from "../lab-fixture.ts";

const waitMs = 60_000;
const admin = { listen: "127.0.0.1:9100" };
const nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"];
const container = ["unshare", "--pid", "--mount-proc", "--kill-child"];
const bindName = "name = socket(AF_UNIX); name.bind('\\0baton-kernel')";
const listenAtName = `${bindName}; name.listen()`;
const refused = { code: 3, stderr: expect.stringContaining("already manages this host's kernel") };

let host: Namespace;
let directory: string;

beforeEach(() => {
  host = new Namespace("lock");
  directory = mkdtempSync(join(tmpdir(), "baton-t-lock-"));
  host.connect("eth0", "10.77.0.11/24", host, "eth1", "10.78.0.11/24");
  return () => {
    host[Symbol.dispose]();
    rmSync(directory, { recursive: true });
  };
});

const inside = (...prefix: readonly string[]): string[] => ["ip", "netns", "exec", host.name, ...prefix];
const listens = (what: RegExp): Promise<void> => until(`${what}`, waitMs, () => what.test(host.exec("ss", "-Hlntx")));

/** Returns the agent's arguments. */
function agentWith(settings: object): string[] {
  const file = join(directory, "agent.yaml");
  writeFileSync(file, stringify({ name: "vm-a", stateDirectory: join(directory, "state"), ...settings }));
  return ["agent", "--config", file];
}

const floatingAgent = (): string[] =>
  agentWith({ admin, floating: [{ address: "10.77.0.100", peers: ["10.77.0.12"] }] });

/** Resolves at the program's first output. */
async function launch(...command: readonly string[]): Promise<AsyncDisposable> {
  const child = spawn("ip", inside(...command).slice(1), { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  await once(child.stdout, "data", { signal: AbortSignal.timeout(waitMs) });
  return {
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await ended;
    },
  };
}

const holding = (user: readonly string[], code: string): Promise<AsyncDisposable> =>
  launch(...user, "/usr/bin/python3", "-Ic", `from socket import *; ${code}; input('bound')`);

test.each([
  ["has bound", nobody, bindName],
  ["listens at", nobody, listenAtName],
  ["is root of a user namespace, and listens at", [...nobody, "unshare", "--map-root-user"], listenAtName],
])("one agent starts if a user %s the lock's name, and has the admin port (F5)", async (_, user, code) => {
  await using sockets = await holding(user, `${code}; port = create_server(('127.0.0.1', 9100))`);
  const args = floatingAgent();
  await using agent = new Service(inside(), ...args);
  await agent.says(/running without this port until it is free: admin\.listen.*agent started/s);
  expect(await runToEnd(inside(...container), ...args)).toMatchObject(refused);

  // The command must find the agent to wait for it.
  const add = ["floating", "add", "10.77.0.101", "--peer", "10.77.0.12", "--directory", directory];
  expect(await runToEnd(inside(), ...add)).toMatchObject({ code: 0, stdout: expect.not.stringContaining("--config") });
  expect(host.exec("nft", "list", "ruleset")).toContain("10.77.0.101");

  await sockets[Symbol.asyncDispose]();
  await listens(/@baton-kernel/);
  await listens(/127\.0\.0\.1:9100/);
  expect(await agent.end("SIGTERM")).toMatchObject({ code: 0 });
});

test("an agent of a cluster starts if a user has its ports, and says that it hosts no tracker (H14)", async () => {
  const ports = "ports = [create_server(('', port)) for port in (7420, 7440, 9100)]";
  await using sockets = await holding(nobody, ports);
  const servers = ["127.0.0.1:7400"];
  const cluster = { coordinators: servers, trackers: servers, nats: { servers }, privateAddresses: ["10.77.0.11"] };
  await using agent = new Service(inside(), ...agentWith({ ...cluster, admin, hosting: true, rehearsalPort: 7440 }));
  await agent.says("agent started");
  await sockets[Symbol.asyncDispose]();
  await listens(/:7440/);
  await listens(/:9100/);
  expect(host.exec("curl", "-s", "--noproxy", "*", `${admin.listen}/readyz`)).toMatch(/hosts no tracker.*gossip/);
});

test("an agent gives way to another user who may configure the network (F5)", async () => {
  await using _ = await holding([...nobody, "--inh-caps=+net_admin", "--ambient-caps=+net_admin"], listenAtName);
  expect(await runToEnd(inside(), ...floatingAgent())).toMatchObject(refused);
});

if (hasVariants)
  test("this version and 0.4.0 exclude each other, and a killed agent leaves no lock (F5)", async () => {
    using released = await unpackCheckout("8daa5462");
    const [old, current] = [join(released.root, "bin/baton"), join(repositoryRoot, "bin/baton")];
    const args = floatingAgent();
    for (const [first, second] of [
      [current, old],
      [old, current],
      [current, current],
    ] as const) {
      await using _ = await launch(first, ...args);
      for (const prefix of [[], container])
        expect(() => host.exec("timeout", "60", ...prefix, second, ...args)).toThrow(/already manages/);
    }
  });
