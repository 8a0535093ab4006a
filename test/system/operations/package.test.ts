/** The npm package runs a secure cluster, and the examples and the manual's programs control and follow that cluster. */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Client, startServer } from "../../../services/lab/traffic/driver.ts";
import { BatonClient } from "../../../src/sdk/client/client.ts";
import { BatonEvents } from "../../../src/sdk/events/events.ts";
import { repositoryRoot } from "../../check/files.ts";
import { launchBrowser } from "../../support/browser.ts";
import { killed } from "../../support/killed.ts";
import { PackedPackage } from "../../support/packed-package.ts";
import { RunningProgram } from "../../support/running-program.ts";
import { exampleCommands } from "../../walkthrough/quotes.ts";
import { deadProxy } from "../secure/standard-clients.ts";
import { Webhook } from "./webhook.ts";

const name = "baton-t-package";
const patientMs = 180_000;
const address = "203.0.113.10";
/** The host's own Node.js. The tests themselves run on the checkout's. */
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
    await installed.compile(
      ...["move-address.ts", "follow-remaps.ts", "who-owns.ts"].map((file) => installed.copyProgram(file)),
      installed.copyProgram("count-connections.ts", "docs/reference/grpc.md"),
    );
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
    const sources = installed.files.filter((file) => /^(?!examples\/).*\.ts$/.test(file) && !file.endsWith(".d.ts"));
    const tests = installed.files.filter((file) => /(?:^|\/)test\/|\.test\./.test(file));
    expect([...sources, ...tests]).toEqual(["test/README.md"]);
    expect(installed.files).toEqual(
      expect.arrayContaining([
        "dist/src/sdk/client/client.d.ts",
        "dist/src/sdk/testing/testing.d.ts",
        "dist/services/lab/traffic/client.js",
        "examples/grpc-python/remap_phase.py",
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
    const linked = [".", "docs", "examples"].flatMap((folder) => {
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
    const [mover, follower] = ["move-address.js", join(installed.directory, "follow-remaps.js")];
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

  it("works in Jest with its default settings", { timeout: patientMs }, async () => {
    const suite = await copied("libraries.test.cjs");
    const jest = [systemNode, join(repositoryRoot, "node_modules/jest/bin/jest.js"), "--no-cache", suite];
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
    const program = join(installed.directory, "count-connections.js");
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

  describe("with an operator's certificate", { timeout: patientMs }, () => {
    const patient = { timeout: 60_000, interval: 200 };
    const resources = new AsyncDisposableStack();
    const servers = new Map<string, AsyncDisposable>();
    let env: NodeJS.ProcessEnv;
    let coordinator: string;
    let calls: BatonClient;
    let client: Client;

    const besideLab = (): string[] => ["sh", "-c", `${labEnv} exec "$@"`, "sh"];
    const inLab = (...variables: string[]): string[] => [
      ...inside("tracker1"),
      "env",
      ...Object.entries(deadProxy).map((pair) => pair.join("=")),
      ...variables,
    ];
    const typed = (folder: string, part: string): string[] => ["sh", "-c", `exec ${exampleCommands(folder, part)}`];
    const start = (...words: string[]): RunningProgram =>
      resources.use(new RunningProgram(words, { cwd: installed.directory, env: { ...process.env, ...env } }));
    const outcomeOf = async (program: RunningProgram) => ({ code: await program.ended, output: program.output });
    const flows = async () => (await Array.fromAsync(calls.listFlows({ address }))).flat();

    async function restartServer(instance: string): Promise<void> {
      await servers.get(instance)?.[Symbol.asyncDispose]();
      servers.set(instance, resources.use(await startServer(inside(instance), instance)));
    }

    beforeAll(async () => {
      await installed.copyExamples();
      const operator = await addOperator(installed.directory);
      const path = [installed.directory, dirname(systemNode), "/usr/bin", process.env["PATH"]];
      env = { ...operator.env, PATH: path.join(":") };
      coordinator = operator.coordinator;
      calls = resources.use(new BatonClient(/BATON_ENDPOINT=(\S+)/.exec(labEnv)?.[1] ?? ""));
      client = resources.use(new Client(inside("client1")));
      await Promise.all(["vm-a", "vm-b"].map(restartServer));
    }, patientMs);
    afterAll(() => resources.disposeAsync());

    it("runs the examples for NATS and for owners, and the README's program twice", async () => {
      const readme = installed.copyProgram("move-and-follow.mjs", "README.md");
      await using first = start(...besideLab(), systemNode, readme);
      await using plain = start(...besideLab(), ...typed("nats", "subscriber.mjs"));
      await using log = start(...besideLab(), ...typed("nats", "remap-log.mjs"));
      await expect.poll(() => calls.listRemaps({}), patient).toMatchObject(Array(3).fill({ phase: "completed" }));
      expect(first.output).toMatch(/^moving 203\.0\.113\.10 to vm-b\n/);
      await client.open({ group: "old", kind: "echo", to: address, count: 1 });
      await expect.poll(flows, patient).toHaveLength(1);

      const back = typed("grpc-node", "remap-and-owner.mjs").map((word) => word.replace("vm-b", "vm-a"));
      expect(await outcomeOf(start(...inLab(`BATON_ENDPOINT=${coordinator}`), ...back))).toEqual({
        code: 0,
        output: expect.stringMatching(/^new connections go to vm-a\n198\.51\.100\.2 port \d+ is owned by vm-b\n$/),
      });
      await expect.poll(() => log.output, patient).toContain(`${address} from vm-b to vm-a: draining\n`);
      const ends = (await flows()).flatMap(({ key }) => [key.address, key.port, key.peer, key.peerPort].map(String));
      expect(await outcomeOf(start(...inLab(), systemNode, "who-owns.js", ...ends))).toEqual({
        code: 0,
        output: "{ kind: 'owned', owner: 'vm-b', state: 'open' }\n",
      });
      const answers = [calls.listRemaps(), calls.listAddresses(), calls.listInstances(), calls.shards(), flows()];
      expect(JSON.stringify(await Promise.all(answers))).toMatch(/"generation":"\d+"/);

      await using second = start(...inLab(), systemNode, readme);
      await expect.poll(() => second.output, patient).toMatch(/^moving 203\.0\.113\.10 to vm-b\n/m);
      await client.close("old");
      await expect
        .poll(() => plain.output, patient)
        .toMatch(/port (\d+) opened at vm-b\n.* port \1 ended at vm-b: closed\n$/);
      await expect.poll(() => first.output, patient).toMatch(/'opened'.*'closed'/s);
      await expect.poll(() => second.output, patient).toMatch(/'closed'/);
    });

    it("runs the gRPC clients in Python and Node.js, which pass over a dead proxy and coordinators that don't answer", async () => {
      const stubs = await installed.run("sh", ["-ec", exampleCommands("grpc-python", "protoc -I")]);
      expect(stubs).toMatchObject({ code: 0 });
      const listen = 'net.createServer((s) => s.on("error", () => {})).listen(7998, () => console.log("listening"))';
      await using silent = start(...inLab(), systemNode, "-e", listen);
      await expect.poll(() => silent.output, patient).toBe("listening\n");
      const id = (await calls.listRemaps()).find(({ phase }) => phase === "completed")?.id;
      const all = inLab(`BATON_ENDPOINT=127.0.0.1:7997,127.0.0.1:7998,${coordinator}`, `id=${id}`);
      const python = typed("grpc-python", "remap_phase.py");
      const programs = [
        start(...all, ...python),
        start(...all, ...typed("grpc-node", "remap-phase.mjs")),
        start(...inLab(`BATON_ENDPOINT=${coordinator}`, "id=r1"), ...python),
      ];
      expect(await Promise.all(programs.map(outcomeOf))).toEqual([
        { code: 0, output: "REMAP_PHASE_COMPLETED\n" },
        { code: 0, output: "REMAP_PHASE_COMPLETED\n" },
        { code: 1, output: expect.stringMatching(/^UNKNOWN_REMAP: .*r1/) },
      ]);
    });

    it("runs the rolling upgrade, which stops at a failed command, and keeps a connection in its next run", async () => {
      // This stands in for ssh. The test does the upgrade, and then types the exit code.
      const ssh = '#!/bin/sh\necho "$1 runs $2"\nread -r code\nexit "$code"\n';
      writeFileSync(join(installed.directory, "ssh"), ssh, { mode: 0o755 });
      const upgrade = (): RunningProgram => start(...inLab(), ...typed("rolling-upgrade", "upgrade.mjs"));
      const drained = async () => (await calls.listInstances()).filter((one) => one.drained).map((one) => one.name);
      await expect.poll(async () => (await calls.listRemaps()).every(({ outcome }) => outcome), patient).toBe(true);
      const before = (await calls.listAddresses()).map(({ instance }) => instance);

      const failing = upgrade();
      failing.child.stdin.write("7\n");
      expect(await outcomeOf(failing)).toEqual({
        code: 1,
        output: expect.stringMatching(/vm-a: .* exit code 7\nvm-a may still be drained\. .* left: vm-a vm-b\n/),
      });
      expect(await drained()).toEqual(["vm-a"]);

      await client.open({ group: "kept", kind: "echo", to: address, count: 1 });
      const program = upgrade();
      const untilPrinted = (text: string) => expect.poll(() => program.output, patient).toContain(text);
      await untilPrinted("vm-a runs /usr/local/sbin/upgrade\n");
      await restartServer("vm-a");
      program.child.stdin.write("0\n");
      await expect
        .poll(() => calls.listRemaps(), patient)
        .toContainEqual(expect.objectContaining({ address, source: "vm-b", phase: "draining" }));
      expect(await client.ping("kept")).toMatchObject([{ states: { open: 1 }, servers: { "vm-b": 1 } }]);
      expect(await client.open({ group: "new", kind: "echo", to: address, count: 1 })).toMatchObject([
        { servers: { "vm-a": 1 } },
      ]);
      expect(program.output).not.toContain("vm-b: upgrading");
      await client.close("kept");
      await untilPrinted("vm-b runs /usr/local/sbin/upgrade\n");
      await restartServer("vm-b");
      program.child.stdin.write("0\n");

      expect(await outcomeOf(program)).toEqual({ code: 0, output: expect.stringMatching(/vm-b: in service\n$/) });
      expect(await client.ping("new")).toMatchObject([{ states: { open: 1 }, servers: { "vm-a": 1 } }]);
      expect((await calls.listAddresses()).map(({ instance }) => instance)).toEqual(before);
      expect(await drained()).toEqual([]);
    });

    it("runs two replicas of the subscriber, which share the events, repeat a failed one, and set a refused one aside", async () => {
      const variable = (name: string): string => new RegExp(`${name}=(\\S+)`).exec(labEnv)?.[1] ?? "";
      await using events = await BatonEvents.connect(variable("BATON_NATS_SERVERS"), {
        identity: variable("BATON_IDENTITY"),
      });
      const stored = await Array.fromAsync(
        events.connections({ from: "all", follow: false }),
        ({ message }) => message.id,
      );
      const [refused = "", late = "", ...others] = stored;
      expect(others.length).toBeGreaterThan(1);
      await using webhook = await Webhook.start((id, nth) =>
        id === refused ? 400 : id === late && nth === 1 ? 503 : 200,
      );
      const replicas = ["one", "two"].map((path) =>
        start(
          ...besideLab(),
          ...typed("subscriber", "replica.mjs").map((word) => word.replace(/http:\S+/, webhook.url + path)),
        ),
      );

      await expect.poll(() => webhook.accepted, patient).toEqual(expect.arrayContaining([late, ...others]));
      const failed = async () => (await events.subscriptions()).find(({ name }) => name === "webhook")?.failedEvents;
      await expect.poll(failed, patient).toMatchObject([{ state: "set-aside", attempts: 3, message: { id: refused } }]);
      for (const { child } of replicas) child.kill("SIGTERM");
      expect(await Promise.all(replicas.map(outcomeOf))).toMatchObject([{ code: 0 }, { code: 0 }]);
      expect(replicas.map(({ output }) => output).join("")).toContain(`${late} has failed in attempt 1: HTTP 503`);
    });
  });
});
