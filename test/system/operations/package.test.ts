/** The npm package runs a secure cluster, and programs that use its types control and follow that cluster. */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import { BatonClient } from "../../../src/sdk/client/client.ts";
import { repositoryRoot } from "../../check/files.ts";
import { launchBrowser } from "../../support/browser.ts";
import { killed } from "../../support/killed.ts";
import { PackedPackage } from "../../support/packed-package.ts";

const name = "baton-t-package";
const patientMs = 180_000;
const address = "203.0.113.10";
/** The host's own Node.js, which may be as old as version 20. The tests themselves run on the checkout's. */
const systemNode =
  (process.env["PATH"] ?? "")
    .split(":")
    .map((directory) => join(directory, "node"))
    .find((path) => !path.includes("node_modules") && existsSync(path)) ?? process.execPath;

const inside = (host: string): string[] => ["ip", "netns", "exec", `${name}-${host}`];

describe("the npm package", () => {
  let installed: PackedPackage;
  let labEnv: string;
  const baton = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await installed.run(installed.baton, args);
    if (code !== 0) throw new Error(`baton ${args.join(" ")}: exit code ${code}: ${stderr}`);
    return stdout;
  };
  const lab = (verb: string, ...args: string[]): Promise<string> => baton("lab", verb, "--name", name, ...args);

  beforeAll(async () => {
    installed = await PackedPackage.create([
      "@types/node",
      "@nats-io/transport-node",
      "@nats-io/jetstream",
      "testcontainers",
    ]);
    await lab("up", "--instances", "2", "--trackers", "1", "--secure");
    labEnv = await lab("env");
  }, patientMs);

  afterAll(async () => {
    try {
      await lab("down");
    } finally {
      installed[Symbol.dispose]();
    }
  }, patientMs);

  it("contains compiled code, types, proto files and schemas, but neither sources nor tests", () => {
    const sources = installed.files.filter((file) => /\.ts$/.test(file) && !file.endsWith(".d.ts"));
    expect([...sources, ...installed.files.filter((file) => /(?:^|\/)test\/|\.test\./.test(file))]).toEqual([]);
    expect(installed.files).toEqual(
      expect.arrayContaining([
        "dist/src/sdk/client/client.d.ts",
        "dist/src/sdk/testing/testing.d.ts",
        "dist/services/lab/traffic/client.js",
        "proto/baton/v1/remap.proto",
        "schemas/remap.schema.json",
        "packaging/systemd/agent-gate.nft",
        "packaging/monitoring/alerts.yaml",
        "dist/console/LICENSE.preact",
        "dist/services/cli/inventory.cjs",
        "dist/services/cli/remap.cjs",
        "dist/services/cli/remap-bundle.LICENSES",
        "bin/get-nats-server",
        "bin/start-nats-server",
      ]),
    );
  });

  it("contains every document that its README and the manual's index link to", () => {
    const linked = [".", "docs"].flatMap((folder) => {
      const readme = readFileSync(join(repositoryRoot, folder, "README.md"), "utf8");
      return [...readme.matchAll(/\]\((?!https?:|src\/)([^)#]+)/g)].map(([, path = ""]) => join(folder, path));
    });
    expect(linked).toContain("SPEC.md");
    expect(installed.files).toEqual(expect.arrayContaining(linked));
  });

  it("changes no built-in object of a program that imports baton/client and baton/events", async () => {
    const script = readFileSync(join(repositoryRoot, "test/support/changed-globals.mjs"), "utf8");
    const changedBy = async (...modules: string[]): Promise<unknown> =>
      JSON.parse((await installed.run(systemNode, ["--input-type=module", "-e", script, ...modules])).stdout);
    expect(await changedBy("baton/client", "baton/events")).toEqual([
      "globalThis.__zod_globalConfig",
      "globalThis.__zod_globalRegistry",
    ]);
    expect(await changedBy("data:text/javascript,Set.prototype.added = 1")).toEqual(["Set.prototype.added"]);
  });

  it("moves an address for a program that uses baton/client, and reports that to one with baton/events", {
    timeout: patientMs,
  }, async () => {
    const [mover, follower] = [await installed.compile("move-address.ts"), await installed.compile("follow-remaps.ts")];
    const env = { BATON_ENDPOINT: /BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] };
    const moved = await installed.run(systemNode, [mover, address, "vm-b"], env);
    expect(moved).toMatchObject({ code: 0, stderr: "" });
    expect(moved.stdout).toMatch(/^(?:.+\n)+completed 0\n$/);
    const refused = await installed.run(systemNode, [mover, address, "vm-b"], env);
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringMatching(/^SOURCE_IS_TARGET: /) });

    const following = spawn("sh", ["-c", `${labEnv} exec "$@"`, "sh", systemNode, follower]);
    await using _following = { [Symbol.asyncDispose]: () => killed(following) };
    const { value: followed } = await createInterface(following.stdout)[Symbol.asyncIterator]().next();
    expect(followed).toMatch(/^\d+ \S+ 203\.0\.113\.10 completed$/);
  });

  /** Copies a file of the folder `package` into the project. */
  async function copied(file: string): Promise<string> {
    await installed.run("cp", [join(import.meta.dirname, "package", file), file]);
    return file;
  }

  it.each([
    ["the host's Node.js", systemNode],
    ["the checkout's Node.js", process.execPath],
  ])("works in Jest with its default settings, on %s", { timeout: patientMs }, async (_, node) => {
    const suite = await copied("libraries.test.cjs");
    const jest = [node, join(repositoryRoot, "node_modules/jest/bin/jest.js"), "--no-cache", suite];
    const { code, stderr } = await installed.run("sh", ["-c", `${labEnv} exec "$@"`, "sh", ...jest], {
      FORCE_COLOR: "0",
    });
    expect(code, stderr).toBe(0);
    expect(stderr).toContain("4 passed, 4 total");
  });

  it("recognises the errors of imported and of required libraries in one program", async () => {
    const program = await copied("both-ways.mjs");
    const outputWith = async (...options: string[]): Promise<unknown> => {
      const { stdout, stderr } = await installed.run(systemNode, [...options, program]);
      return JSON.parse(stdout || JSON.stringify(stderr));
    };
    expect(await outputWith()).toEqual({ copies: 1, recognised: [true, true] });
    expect(await outputWith("--no-experimental-require-module")).toEqual({ copies: 2, recognised: [true, true] });
  });

  it("has types for a CommonJS module", async () => {
    const program =
      'import { BatonClient } from "baton/client"; export const id: Promise<string> = new BatonClient().getRemap("r1");';
    const tsc = [join(repositoryRoot, "node_modules/.bin/tsc"), "--ignoreConfig", "--noEmit", "--module", "node16"];
    const script = 'echo "$0" >required.cts && "$@" --types node required.cts';
    const { stdout } = await installed.run("sh", ["-c", script, program, ...tsc]);
    expect(stdout.match(/error TS.*/g)).toEqual([expect.stringContaining("'Promise<Remap>' is not assignable")]);
  });

  it("watches the cluster for a program that uses baton/client", { timeout: patientMs }, async () => {
    const program = await installed.compile("count-connections.ts", "docs/reference/grpc.md");
    const env = { ...process.env, BATON_ENDPOINT: /BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] };
    const watcher = spawn(systemNode, [program], { env, stdio: ["ignore", "pipe", "inherit"] });
    await using _watcher = { [Symbol.asyncDispose]: () => killed(watcher) };
    const { value: line } = await createInterface(watcher.stdout)[Symbol.asyncIterator]().next();
    expect(line).toMatch(/^\{"isWhole":true,"rows":\[/);
  });

  it("serves the console, which shows the cluster through a Unix socket and without NATS", async () => {
    const endpoint = /BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] ?? "";
    const served = spawn(installed.baton, ["console", "--no-open", "--listen", "127.0.0.1:0", "--endpoint", endpoint]);
    await using _served = { [Symbol.asyncDispose]: () => killed(served) };
    const { value: line = "" } = await createInterface(served.stdout)[Symbol.asyncIterator]().next();
    await using browser = await launchBrowser();
    const page = await browser.newPage();
    await page.goto(/http:\S+/.exec(line)?.[0] ?? line);
    await page.getByRole("row", { name: "vm-a free" }).waitFor();
    await baton(
      "remap",
      address,
      "--to",
      "vm-a",
      "--linger",
      "0s",
      "--yes",
      "--wait",
      "completed",
      "--endpoint",
      endpoint,
    );
    await page.getByRole("row", { name: `vm-a serving ${address}` }).waitFor();
    await page.getByRole("link", { name: "Audit" }).click();
    await page.getByText("no NATS server is known").waitFor();
    await page.getByRole("link", { name: "Cluster" }).click();
    await page.getByRole("row", { name: "subscriber" }).waitFor();
  });

  /** Adds an operator, and returns the variables of a person who has only an identity and its exported keys. */
  async function addOperator(home: string) {
    const endpoint = /BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] ?? "";
    const identity = await baton("users", "add", "alice", "--role", "operate", "--json", "--endpoint", endpoint);
    mkdirSync(join(home, ".config/baton"), { recursive: true });
    writeFileSync(join(home, ".config/baton/identity.json"), identity, { mode: 0o600 });
    const env = { HOME: home, BATON_KEYS: join(home, "keys"), BATON_INBOX_PREFIX: "_INBOX.operate.alice" };
    const exported = await installed.run(
      "env",
      [...inside("tracker1"), installed.baton, "users", "export", "keys"],
      env,
    );
    expect(exported).toMatchObject({ code: 0, stdout: expect.stringContaining(env.BATON_INBOX_PREFIX) });
    return { env, coordinator: String(JSON.parse(identity).coordinators[0]) };
  }

  it("runs the examples with TLS, and the README's program twice", { timeout: patientMs }, async () => {
    const readme = installed.copyProgram("move-and-follow.mjs", "README.md");
    const { env, coordinator } = await addOperator(dirname(readme));
    const besideLab = ["sh", "-c", `${labEnv} exec "$@"`, "sh", systemNode];
    const inLab = ["no_grpc_proxy=*", ...inside("tracker1"), systemNode];
    await using resources = new AsyncDisposableStack();
    const outputOf = (...words: string[]): (() => string) => {
      let output = "";
      const child = spawn("env", words, { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "inherit"] });
      resources.adopt(child, killed).stdout.on("data", (text) => {
        output += text;
      });
      return () => output;
    };
    const patient = { timeout: 60_000, interval: 200 };
    resources.use(await startServer(inside("vm-b"), "vm-b"));
    const client = resources.use(new Client(inside("client1")));

    const first = outputOf(...besideLab, readme);
    const plain = outputOf(...besideLab, installed.copyExample("subscriber.mjs"), address);
    const log = outputOf(...besideLab, installed.copyExample("remap-log.mjs"));
    using calls = new BatonClient(/BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] ?? "");
    await expect.poll(() => calls.listRemaps({}), patient).toMatchObject(Array(3).fill({ phase: "completed" }));
    expect(first()).toMatch(/^moving 203\.0\.113\.10 to vm-b\n/);
    await client.open({ group: "old", kind: "echo", to: address, count: 1 });
    const flows = async () => (await Array.fromAsync(calls.listFlows({ address }))).flat();
    await expect.poll(flows, patient).toHaveLength(1);

    const mover = [`BATON_ENDPOINT=${coordinator}`, ...inLab, installed.copyExample("remap-and-owner.mjs")];
    expect(await installed.run("env", [...mover, address, "vm-a"], env)).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^new connections go to vm-a\n198\.51\.100\.2 port \d+ is owned by vm-b\n$/),
    });
    await expect.poll(log, patient).toContain(`${address} from vm-b to vm-a: draining\n`);
    const ends = (await flows()).flatMap(({ key }) => [key.address, key.port, key.peer, key.peerPort].map(String));
    expect(await installed.run("env", [...inLab, await installed.compile("who-owns.ts"), ...ends], env)).toEqual({
      code: 0,
      stdout: "{ kind: 'owned', owner: 'vm-b', state: 'open' }\n",
      stderr: "",
    });
    const answers = [calls.listRemaps(), calls.listAddresses(), calls.listInstances(), calls.shards(), flows()];
    expect(JSON.stringify(await Promise.all(answers))).toMatch(/"generation":"\d+"/);

    const second = outputOf(...inLab, readme);
    await expect.poll(second, patient).toMatch(/^moving 203\.0\.113\.10 to vm-b\n/);
    await client.close("old");
    await expect.poll(plain, patient).toMatch(/port (\d+) opened at vm-b\n.* port \1 ended at vm-b: closed\n$/);
    await expect.poll(first, patient).toMatch(/'opened'.*'closed'/s);
    await expect.poll(second, patient).toMatch(/'closed'/);
  });
});
