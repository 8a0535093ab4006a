/** Three hosts from nothing to a first remap, with the commands of docs/operations/security.md (SPEC A1, A6). */
import { spawn } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type CommandResult, tryCommand } from "../../../services/lab/command.ts";
import { hostOf } from "../../../services/lab/lab.ts";
import { repositoryRoot } from "../../check/files.ts";
import { killed } from "../../support/killed.ts";
import { type Initialized, TypedCluster, waitMs } from "../secure/typed-cluster.ts";

const revokedMs = 60_000;
/** Several services start one after another. */
const suiteMs = 300_000;
const baton = join(repositoryRoot, "bin/baton");

describe("a secure cluster of three hosts", { timeout: suiteMs }, () => {
  let cluster: TypedCluster;
  let joins: Initialized["joins"] = [];

  const at = (host: string): string => cluster.at(host);
  const run = (host: string, args: readonly string[]): Promise<CommandResult> => cluster.run(host, args);
  const done = <T>(host: string, ...args: string[]): Promise<T> => cluster.done<T>(host, args);

  beforeAll(async () => {
    cluster = await TypedCluster.create({ name: "baton-t-secure", controlHosts: 0 });
  });

  afterAll(async () => await cluster[Symbol.asyncDispose]());

  it("lets a host repeat a join that has failed after it used the token (A6)", async () => {
    ({ joins } = await cluster.init("gw1", ["--gateway", "--agents", "vm-a,vm-b"]));
    for (const { name, command } of joins) {
      const identities = join(at(name), "state/identity");
      mkdirSync(join(identities, "agent.json"), { recursive: true });
      const typed = async () => (await run(name, [...command.split(" ").slice(1), "--directory", at(name)])).stderr;
      await expect.poll(typed, { timeout: waitMs }).toContain("agent.json");
      rmdirSync(join(identities, "agent.json"));
      await cluster.join(name, command);
      expect(readdirSync(identities)).not.toContain("agent.joining");
    }
  });

  it("moves an address after init, join, join and addresses add", async () => {
    await cluster.eventually("gw1", ["addresses", "add", "203.0.113.10", "--instance", "vm-a"]);
    await cluster.connect("before", "203.0.113.10");
    await cluster.eventually("gw1", [
      "remap",
      "203.0.113.10",
      "--to",
      "vm-b",
      "--yes",
      "--linger",
      "200ms",
      "--wait",
      "draining",
    ]);
    await cluster.connect("after", "203.0.113.10");
    await cluster.expectAlive("before", "vm-a");
    await cluster.expectAlive("after", "vm-b");
    await cluster.client.close("before");
    const open = async () => await done<unknown[]>("gw1", "remaps", "--open");
    await expect.poll(open, { timeout: waitMs }).toEqual([]);
  });

  it("lets an instance evacuate itself at its shutdown, and no other (A3)", async () => {
    const shutDown = (directory: string) => run("vm-b", ["drain-at-shutdown", "5m", "--now", "--directory", directory]);
    const misnamed = join(cluster.directory, "misnamed");
    mkdirSync(misnamed);
    const config = readFileSync(join(at("vm-b"), "agent.yaml"), "utf8");
    writeFileSync(join(misnamed, "agent.yaml"), config.replace(/^name: .*/m, "name: vm-a"));
    expect(await shutDown(misnamed)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("vm-b may evacuate only itself"),
    });

    const ended = shutDown(at("vm-b"));
    const evacuations = () => done<unknown[]>("gw1", "evacuations", "list");
    await expect.poll(evacuations, { timeout: waitMs }).toMatchObject([{ phase: "draining", requestedBy: "vm-b" }]);
    await cluster.expectAlive("after", "vm-b");
    await cluster.client.close("after");
    expect(await ended).toMatchObject({ code: 0, stdout: expect.stringContaining("203.0.113.10 to vm-a: completed") });
    expect(await shutDown(at("vm-b"))).toMatchObject({ code: 0, stdout: expect.stringContaining("has no address") });
  });

  it("refuses a token that was used, also on standard input, and changes nothing", async () => {
    const before = readFileSync(join(at("vm-a"), "agent.yaml"), "utf8");
    const [, , endpoint = "", token = ""] = joins[0]?.command.split(" ") ?? [];
    const again = await cluster.run("vm-a", ["join", endpoint, "-", "--directory", at("vm-a")], { input: token });
    expect(again).toMatchObject({ code: 3 });
    expect(again.stderr).toContain("the token was used already: create another one with  baton nodes add vm-a");
    expect(readFileSync(join(at("vm-a"), "agent.yaml"), "utf8")).toBe(before);
  });

  it("refuses a person's name with an empty part, and names a NATS server that has not loaded a revocation", async () => {
    for (const person of ["john.d.", "a..b"])
      expect(await run("gw1", ["users", "add", person])).toMatchObject({
        code: 2,
        stderr: expect.stringContaining('without ".." or a final "."'),
      });
    for (const person of ["john.doe", "Alice"]) await done("gw1", "users", "add", person);
    expect(await run("gw1", ["users", "revoke", "Alice"])).toMatchObject({ code: 0, stderr: "" });
    const file = join(at("gw1"), "nats.conf");
    const text = readFileSync(file, "utf8");
    writeFileSync(file, `${text}\nno_such_setting: 1\n`);
    const revoked = await run("gw1", ["users", "revoke", "john.doe"]);
    const doctor = await run("gw1", ["doctor", "--config", at("gw1")]);
    writeFileSync(file, text);
    for (const said of [revoked.stderr, doctor.stdout]) expect(said).toContain("has not loaded the present members");
  });

  it("gives no token for a name that a node can't have, and says that an earlier certificate stays", async () => {
    expect(await run("gw1", ["nodes", "add", "web1.example.com"])).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("characters of a-z, 0-9 and -"),
    });
    expect((await run("gw1", ["nodes", "add", "vm-b"])).stderr).toContain("has a certificate already");
  });

  it("shows root's console on the control host the audit, without further options", async () => {
    const env = { BATON_DIRECTORY: at("gw1"), BATON_CONSOLE_TOKEN: "the-token-of-this-test" };
    const [program, ...prefix] = cluster.inside("gw1", { env });
    await using processes = new AsyncDisposableStack();
    processes.adopt(spawn(program, [...prefix, baton, "console", "--no-open"], { stdio: "ignore" }), killed);
    const curl = [
      "curl",
      "-sN",
      "--retry",
      "30",
      "--retry-delay",
      "1",
      "--retry-connrefused",
      "--oauth2-bearer",
      env.BATON_CONSOLE_TOKEN,
    ];
    const page = processes.adopt(spawn(program, [...prefix, ...curl, "http://127.0.0.1:7480/api/events"]), killed);
    let events = "";
    page.stdout.on("data", (piece: Buffer) => {
      events += String(piece);
    });
    await expect.poll(() => events, { timeout: waitMs }).toContain('"action":"address-add"');
  });

  it("lets a person do what the role allows, from any host", async () => {
    const identity = await done<object>("gw1", "users", "add", "carol", "--role", "view");
    const file = join(cluster.directory, "carol.json");
    writeFileSync(file, JSON.stringify(identity), { mode: 0o600 });
    const asCarol = (...args: string[]) => {
      const inside = ["netns", "exec", hostOf(cluster.lab, "vm-b").namespace, "env", `BATON_IDENTITY=${file}`];
      return tryCommand("ip", [...inside, baton, ...args], { timeoutMs: waitMs });
    };
    expect(await asCarol("addresses", "--json")).toMatchObject({ code: 0 });
    const refused = await asCarol("addresses", "rm", "203.0.113.10");
    expect(refused).toMatchObject({ code: 3 });
    expect(refused.stderr).toContain("carol has the role view");
    expect(JSON.stringify(await done("gw1", "addresses"))).toContain("203.0.113.10");
  });

  it("shows a person the audit with refusals of coordinator and tracker, until she is revoked (A2, A4)", async () => {
    const script = (file: string) => [
      "netns",
      "exec",
      hostOf(cluster.lab, "vm-b").namespace,
      process.execPath,
      join(import.meta.dirname, "../secure", file),
    ];
    const reader = spawn("ip", [...script("audit.script.ts"), "10.77.0.1:4222", join(cluster.directory, "carol.json")]);
    let text = "";
    for (const stream of [reader.stdout, reader.stderr])
      stream.on("data", (piece: Buffer) => {
        text += String(piece);
      });
    const plain = await tryCommand("ip", [...script("plain-lookup.script.ts"), "10.77.0.1:7410"], {
      timeoutMs: waitMs,
    });
    expect(plain.stdout).toContain("only members with a certificate");
    for (const entry of [/"refused".*"by":"view carol".*RemoveAddress/, /"refused".*"by":"plain 10.*"tracker":/])
      await expect.poll(() => text, { timeout: revokedMs }).toMatch(entry);
    await done("gw1", "users", "revoke", "carol");
    await expect.poll(() => reader.exitCode, { timeout: revokedMs }).toBe(1);
    expect(text).toMatch(/authorization violation/i);
  });

  it("shows no secret in logs, errors, printed configurations, process lists or files that others can read", async () => {
    const files = readdirSync(cluster.directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));
    const secrets = files
      .filter((file) => /identity.*\.json$/.test(file))
      .flatMap((file) => secretsIn(readFileSync(file, "utf8")));
    secrets.push(...joins.flatMap(({ command }) => command.split(".").at(-2) ?? []));
    secrets.push(
      ...readFileSync(join(at("gw1"), "nats.key"), "utf8")
        .split("\n")
        .slice(1, 2),
    );
    expect(secrets.length).toBeGreaterThan(10);
    const [, , endpoint = "", token = ""] = joins[0]?.command.split(" ") ?? [];
    // A token that is cut short, in the place of the coordinator, or given twice.
    for (const args of [
      [endpoint, token.slice(0, -1)],
      [token, endpoint],
      [endpoint, token, token],
    ])
      expect(await run("vm-a", ["join", ...args, "--directory", at("vm-a")])).toMatchObject({ code: 2 });
    const output = [...cluster.logs().values()].join("");
    const shown = secrets.filter((secret) => output.includes(secret));
    for (const host of ["gw1", "vm-a"] as const) {
      const service = host === "gw1" ? "coordinator" : "agent";
      const { stdout } = await run(host, [service, "--config", join(at(host), `${service}.yaml`), "--print-config"]);
      shown.push(...secrets.filter((secret) => stdout.includes(secret)));
    }
    for (const { pid } of cluster.processes()) {
      const line = readFileSync(`/proc/${pid}/cmdline`, "utf8");
      shown.push(...secrets.filter((secret) => line.includes(secret)));
    }
    for (const file of files.filter((path) => (statSync(path).mode & 0o007) !== 0)) {
      const text = readFileSync(file, "latin1");
      shown.push(...secrets.filter((secret) => text.includes(secret)).map(() => file));
    }
    expect(shown).toEqual([]);
  });

  it("keeps a token out of the process list while a host joins", async () => {
    const [, , , token = ""] = joins[0]?.command.split(" ") ?? [];
    const inside = ["netns", "exec", hostOf(cluster.lab, "vm-a").namespace, baton];
    // Nobody has this address, so the command waits for a while.
    const joining = spawn("ip", [...inside, "join", "10.77.0.99", token, "--directory", at("vm-c")], {
      stdio: "ignore",
    });
    await expect
      .poll(() => readFileSync(`/proc/${joining.pid}/cmdline`, "utf8"), { timeout: waitMs })
      .not.toContain(token);
  });

  it(
    "ends the connections of a revoked agent to coordinator and NATS within a minute, and no others (A4)",
    async () => {
      const before = cluster.logs();
      await done("gw1", "nodes", "revoke", "vm-a");
      const connected = async () => {
        const instances = await done<{ name: string; connected: boolean }[]>("gw1", "instances");
        return instances.find((instance) => instance.name === "vm-a")?.connected;
      };
      await expect.poll(connected, { timeout: revokedMs }).toBe(false);
      const lost = () =>
        [...cluster.logs()].flatMap(
          ([name, text]) => text.slice(before.get(name)?.length).match(/^.*no connection to NATS.*$/gm) ?? [],
        );
      await expect.poll(lost, { timeout: revokedMs }).toEqual([expect.stringContaining("vm-a")]);
    },
    suiteMs,
  );
});

/** The keys in an identity or an authority. Of a PEM text, one line is enough. */
function secretsIn(text: string): string[] {
  const { key, natsSeed, trust } = JSON.parse(text) as {
    readonly key?: string;
    readonly natsSeed?: string;
    readonly trust?: { readonly gossip?: { readonly keys: readonly string[] } };
  };
  const found = [key?.split("\n")[1], natsSeed, ...(trust?.gossip?.keys ?? [])];
  return found.filter((secret) => secret !== undefined);
}
