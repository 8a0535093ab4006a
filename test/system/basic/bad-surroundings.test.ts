/**
 * Agents and gateways on hosts where they can't or must not run: each names the cause and the next step, and leaves no
 * partial changes.
 */

import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { stringify } from "yaml";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import { rewritingTrial } from "../../../src/host/kernel/user-namespace.ts";
import { writeStateFile } from "../../../src/runtime/state-file.ts";
import { untilWithin } from "../../support/until.ts";
import { agentState, ip, plain } from "../../unit/host/dataplane/agent-states.ts";
import { runToEnd, Service } from "../bad-service.ts";
import { Hosts } from "../gateway/hosts.ts";

type Kind = "agent" | "gateway";

const kinds: readonly Kind[] = ["agent", "gateway"];
const nobody = "127.0.0.1:7400";
const waitMs = 15_000;

let directory: string;
let hosts: Hosts;

beforeAll(() => {
  hosts = new Hosts("around");
});

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "baton-t-around-"));
});

/** Removes all rules, so that they don't affect the next test. */
afterEach(() => {
  for (const host of Object.values(place)) hosts.exec(host, "nft", "flush", "ruleset");
  rmSync(directory, { recursive: true, force: true });
});

afterAll(async () => {
  await hosts?.[Symbol.asyncDispose]();
});

const stateDirectory = (): string => join(directory, "state");
const place = { agent: "a", gateway: "gw" } as const;

function write(kind: Kind, change: object = {}): string {
  const common = { coordinators: [nobody], stateDirectory: stateDirectory() };
  const config =
    kind === "agent"
      ? { name: "vm-a", trackers: [nobody], nats: { servers: [nobody] }, privateAddresses: ["10.77.0.11"], ...common }
      : { name: "gw1", publicDevice: "eth0", fabricDevice: "eth1", ...common };
  const file = join(directory, `${kind}.yaml`);
  writeFileSync(file, stringify({ ...config, ...change }));
  return file;
}

function inside(kind: Kind, ...more: readonly string[]): string[] {
  return ["ip", "netns", "exec", hosts.nameOf(place[kind]), ...more];
}

/** Runs a command with its own view of the file system, which `script` changes. */
function withMounts(kind: Kind, script: string, ...args: readonly string[]): string[] {
  return inside(kind, "unshare", "--mount", "sh", "-c", `${script}; exec "$@"`, ...args, "sh");
}

function tables(kind: Kind): string {
  return hosts.exec(place[kind], "nft", "list", "tables");
}

test("a clean-up warns if the agent's address has a connection", async () => {
  const fence = { term: 1n, leader: "c1", generation: 1n, digest: "00".repeat(32) };
  const state = agentState([{ ...plain, private: ip("10.77.0.11") }], []);
  await writeStateFile(join(stateDirectory(), "state"), { kind: "agent", fence, state }, desiredStateCodec("agent"));
  await using _server = hosts.launch("a", process.execPath, "-e", "net.createServer().listen(9101)");
  await until("the server", () => hosts.exec("a", "ss", "-Htln").includes(":9101"));
  await using _client = hosts.launch("gw", process.execPath, "-e", "net.connect(9101, '10.77.0.11')");
  await until("the connection", () => hosts.exec("a", "ss", "-Htn").includes(":9101"));
  expect(await runToEnd(inside("agent"), "agent", "--config", write("agent"), "--cleanup")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("warning: this host serves 203.0.113.10 and has 1 connection at 10.77.0.11"),
  });
});

describe.each(kinds)("%s", (kind) => {
  test("without CAP_NET_ADMIN names the missing capability, and changes nothing", async () => {
    const prefix = inside(kind, "setpriv", "--bounding-set=-net_admin", "--inh-caps=-net_admin");
    const { code, stdout, stderr } = await runToEnd(prefix, kind, "--config", write(kind));
    expect(stderr).toBe(
      `baton ${kind}: configure this host's network: EPERM (missing CAP_NET_ADMIN); run as root, or with the capabilities CAP_NET_ADMIN and CAP_NET_RAW\n`,
    );
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(existsSync(stateDirectory())).toBe(false);
    expect(tables(kind)).toBe("");
  });

  test("without libnftables names the package to install", async () => {
    const libraries = execFileSync("ldconfig", ["-p"], { encoding: "utf8" });
    const library = realpathSync(/libnftables\.so\.1 .*=> (\S+)/.exec(libraries)?.[1] ?? "");
    const prefix = withMounts(kind, `mount --bind /dev/null ${library}`);
    const { code, stderr } = await runToEnd(prefix, kind, "--config", write(kind));
    expect(stderr).toMatch(/^baton (agent|gateway): load libnftables: .*apt-get install libnftables1/);
    expect(code).toBe(1);
    expect(tables(kind)).toBe("");
  });

  test.each([
    ["is a file", (path: string) => writeFileSync(path, ""), "true"],
    ["can't be written", (path: string) => mkdirSync(path), "mount -t tmpfs -o ro none"],
  ])("with a state directory that %s names it", async (_, prepare, mount) => {
    prepare(stateDirectory());
    const prefix = withMounts(kind, `${mount} ${stateDirectory()}`);
    const { code, stderr } = await runToEnd(prefix, kind, "--config", write(kind));
    expect(stderr).toMatch(
      new RegExp(`^baton ${kind}: stateDirectory ${stateDirectory()}: .*Choose another directory`),
    );
    expect(code).toBe(1);
    expect(tables(kind)).toBe("");
  });

  test("with its admin port in use names the port, and changes nothing", async () => {
    const listener = "require('net').createServer().listen(9100, '127.0.0.1')";
    await using _ = hosts.launch(place[kind], process.execPath, "-e", listener);
    await until("the other listener", () => hosts.exec(place[kind], "ss", "-Htln").includes(":9100"));
    const file = write(kind, { admin: { listen: "127.0.0.1:9100" } });
    const { code, stderr } = await runToEnd(inside(kind), kind, "--config", file);
    expect(stderr).toBe(
      `baton ${kind}: admin.listen 127.0.0.1:9100: another process listens there: stop it, or choose another port (EADDRINUSE)\n`,
    );
    expect(code).toBe(1);
    expect(tables(kind)).toBe("");
  });

  test("prevents a second one and a clean-up on its host while it runs, and can be cleaned up after it has stopped (F5)", async () => {
    const args = [kind, "--config", write(kind)];
    await using first = new Service(inside(kind), ...args);
    await first.says("started");
    const standing = hosts.exec(place[kind], "nft", "-s", "list", "ruleset");
    for (const more of [[], ["--cleanup"]]) {
      const { code, stderr } = await runToEnd(inside(kind), ...args, ...more);
      expect(stderr).toMatch(
        /^baton \w+: (agent vm-a|gateway gw1) \(process \d+\) already manages this host's kernel: stop it first\n$/,
      );
      expect(code).toBe(3);
    }
    expect(hosts.exec(place[kind], "nft", "-s", "list", "ruleset")).toBe(standing);
    expect(await first.end("SIGTERM")).toMatchObject({ code: 0 });
    expect(tables(kind)).toContain("inet baton");
    expect(await runToEnd(inside(kind), ...args, "--cleanup")).toMatchObject({ code: 0 });
    expect(tables(kind)).toBe("");
    expect(execFileSync("ls", [stateDirectory()], { encoding: "utf8" })).toBe("");
  });

  test("with an unreadable file of saved sysctls renames the file, reports that, and runs", async () => {
    mkdirSync(stateDirectory());
    const file = join(stateDirectory(), kind === "agent" ? "sysctls.json" : "gateway-sysctls.json");
    writeFileSync(file, '{"boot":');
    await using service = new Service(inside(kind), kind, "--config", write(kind));
    await service.says("started");
    expect(service.stdout).toContain(`${file} does not contain saved sysctls; it was renamed to ${file}.damaged`);
    expect(readFileSync(`${file}.damaged`, "utf8")).toBe('{"boot":');
    expect(await service.end("SIGTERM")).toMatchObject({ code: 0 });
  });
});

describe("a gateway", () => {
  test("whose device does not exist names it, and changes nothing", async () => {
    const file = write("gateway", { publicDevice: "wan9" });
    const { code, stderr } = await runToEnd(inside("gateway"), "gateway", "--config", file);
    expect(stderr).toMatch(/^baton gateway: .*wan9.*ENODEV.*ip link/);
    expect(code).toBe(1);
    expect(tables("gateway")).toBe("");
  });
});

describe("a server", () => {
  const servers = {
    coordinator: { fabric: ["10.77.0.0/24"], publicPrefixes: ["203.0.113.0/24"], probeSource: "198.18.0.1" },
    tracker: {},
  };

  test.each(Object.entries(servers))("%s whose port is in use names it", async (kind, more) => {
    const listener = "require('net').createServer().listen(7499, '127.0.0.1')";
    await using _ = hosts.launch("a", process.execPath, "-e", listener);
    await until("the other listener", () => hosts.exec("a", "ss", "-Htln").includes(":7499"));
    const own = { name: kind, endpoint: "127.0.0.1:7499" };
    const config = {
      name: kind,
      listen: [own.endpoint],
      trackers: kind === "tracker" ? [own] : [nobody],
      nats: { servers: [nobody] },
      ...(kind === "tracker" && { dataDirectory: join(directory, "data") }),
      ...more,
    };
    const file = join(directory, `${kind}.yaml`);
    writeFileSync(file, stringify(config));
    const { code, stderr } = await runToEnd(inside("agent"), kind, "--config", file);
    expect(stderr).toContain(
      `baton ${kind}: listen 127.0.0.1:7499: another process listens there: stop it, or choose another port (EADDRINUSE)\n`,
    );
    expect(code).toBe(1);
  });
});

const until = untilWithin(waitMs);

test("the demo without the right to create namespaces names the cause and the next step", async () => {
  const prefix = inside("agent", "setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin");
  const { code, stdout, stderr } = await runToEnd(prefix, "demo");
  expect(stderr).toMatch(/^demo: .*CAP_SYS_ADMIN.*\nnext: .*--privileged/);
  expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
});

const unprivileged = ["--map-root-user", "--net"];
const refusesRewriting = spawnSync("unshare", [...unprivileged, "nft", rewritingTrial]).stderr.includes("process rule");

// Older kernels accept these rules.
test.runIf(refusesRewriting)(
  "in a user namespace, the demo and the services say that they lack the right to rewrite packets",
  async () => {
    const floating = join(directory, "floating.yaml");
    const addresses = [{ address: "10.77.0.100", peers: ["10.77.0.12"] }];
    writeFileSync(floating, stringify({ name: "lb1", floating: addresses, stateDirectory: stateDirectory() }));
    for (const args of [["demo"], ["agent", "--config", floating], ["gateway", "--config", write("gateway")]]) {
      const { code, stderr } = await runToEnd(["unshare", ...unprivileged], ...args);
      expect(stderr).toMatch(/^[a-z ]+: this kernel refuses rules that rewrite packets.*in a privileged container\n/s);
      expect(stderr).not.toContain("Error");
      expect(code).toBe(1);
    }
  },
);
