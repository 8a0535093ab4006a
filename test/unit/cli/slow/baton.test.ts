import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { remapToText } from "../../../../src/core/api/remap-json.ts";
import { freePort } from "../../../support/free-port.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { abortedRemap, cutRemap, drainingRemap, freshRemap, ip } from "../../cluster/rpc/remap-samples.ts";
import { baton, launcher, start } from "../baton.ts";
import {
  type CreateRemapRequest,
  type FakeCluster,
  flow,
  type ListFlowsRequest,
  preview,
  type ServedCluster,
  serveCluster,
} from "../fake-cluster.ts";

const address = "203.0.113.10";
/** First character of every terminal control sequence. */
const escapeCode = "\u001b";

interface Setup extends AsyncDisposable {
  readonly cluster: ServedCluster;
  readonly env: { readonly BATON_ENDPOINT: string };
}

async function setUp(fake: FakeCluster = {}): Promise<Setup> {
  const directory = socketDirectory();
  const endpoint = directory.endpoint("c.sock");
  const cluster = await serveCluster(endpoint, fake);
  return {
    cluster,
    env: { BATON_ENDPOINT: endpoint },
    async [Symbol.asyncDispose]() {
      await cluster[Symbol.asyncDispose]();
      directory[Symbol.dispose]();
    },
  };
}

const lines = (text: string) => text.split("\n").filter((line) => line !== "");

describe("list commands", () => {
  it("print one line of JSON with --json, and a table without it", async () => {
    await using setup = await setUp();
    const json = await baton(["addresses", "--json"], setup.env);
    expect(json).toEqual({
      code: 0,
      err: "",
      out: '[{"address":"203.0.113.10","instance":"vm-a","private":"10.77.0.11","generation":1}]\n',
    });
    const table = await baton(["addresses", "list"], setup.env);
    expect(table.out).toBe(
      "ADDRESS       INSTANCE  PRIVATE     GENERATION  REMAP\n203.0.113.10  vm-a      10.77.0.11           1\n",
    );
  });

  it("show floating addresses in a second table, and in JSON only on request", async () => {
    const host = { connected: true, holds: false, connectionsLeft: 0, ownAddresses: [] };
    const hosts = [
      { ...host, instance: "lb1", connectionsLeft: 31 },
      { ...host, instance: "lb2", holds: true },
      { ...host, instance: "lb3", holds: true, connected: false },
    ];
    await using setup = await setUp({ floating: [{ address: ip("10.0.1.100"), hosts }] });
    expect(lines((await baton(["addresses"], setup.env)).out).slice(1)).toEqual([
      "203.0.113.10  vm-a      10.77.0.11           1",
      "FLOATING ADDRESS  HOLDER  CONNECTIONS LEFT  HOSTS",
      "10.0.1.100        lb2     31 at lb1         lb1, lb2, lb3 (offline)",
    ]);
    expect(JSON.parse((await baton(["addresses", "--json"], setup.env)).out)).toMatchObject([{ address }]);
    expect(JSON.parse((await baton(["addresses", "--floating", "--json"], setup.env)).out)).toEqual([
      { address: "10.0.1.100", holders: ["lb2"], hosts },
    ]);
  });

  it("list instances, gateways, members, shards and remaps", async () => {
    await using setup = await setUp();
    const ids = async (...args: string[]) => JSON.parse((await baton([...args, "--json"], setup.env)).out) as object[];
    expect(await ids("instances")).toMatchObject([{ name: "vm-a", connected: true }]);
    expect(await ids("gateways")).toMatchObject([{ name: "gw1", current: true, lastSeen: "2030-01-02T03:04:05.000Z" }]);
    expect(await ids("cluster")).toMatchObject([{ name: "tracker1", state: "alive", load: 0.5 }]);
    expect(await ids("cluster", "shards")).toMatchObject([{ shard: 0, primary: "tracker1", standby: null }]);
    expect(await ids("remaps")).toMatchObject([{ id: "r2" }, { id: "r1" }]);
    await ids("remaps", "list", "--open", "--address", address);
    expect(setup.cluster.requests("listRemaps").at(-1)).toMatchObject({ address, openOnly: true });
  });

  it("filter flows, and print all pages as one JSON list", async () => {
    await using setup = await setUp({ flows: [flow, { ...flow, via: "vm-b" }] });
    const found = await baton(["flows", address, "--owner", "vm-a", "--peer", "198.51.100.2", "--json"], setup.env);
    expect(JSON.parse(found.out)).toMatchObject([{ peerPort: 40_000 }, { via: "vm-b" }]);
    const [asked] = setup.cluster.requests<ListFlowsRequest>("listFlows");
    expect(asked).toMatchObject({ address, owner: "vm-a", peer: "198.51.100.2", limit: 0 });
    const cut = await baton(["flows", address, "--limit", "2"], setup.env);
    expect(lines(cut.out)).toHaveLength(3);
    expect(cut.err).toContain("--limit");
  });

  it("select flows by several values themselves, and name an owner that does not exist", async () => {
    const far = { ...flow, key: { ...flow.key, peer: ip("192.0.2.1") } };
    await using setup = await setUp({ flows: [far, { ...flow, owner: "vm-c" }, flow] });
    const filters = ["--owner", "vm-a", "--owner", "vm-x", "--peer", "198.51.100.0/24", "--limit", "1"];
    const found = await baton(["flows", address, ...filters, "--json"], setup.env);
    expect(JSON.parse(found.out)).toMatchObject([{ peer: "198.51.100.2", owner: "vm-a" }]);
    expect(found.err).toBe("warning: the cluster has no instance vm-x now\n");
    expect(setup.cluster.requests("listFlows")).toMatchObject([{ owner: "", peer: "", limit: 0 }]);
  });

  it("collect a repeated list, and warn of a repeated option that takes one value", async () => {
    await using setup = await setUp();
    const repeats = ["--udp", "move:123", "--udp", "move:500", "--to", "vm-c", "--to", "vm-b", "--json"];
    const endpoints = ["--endpoint", setup.env.BATON_ENDPOINT, "--endpoint", `${setup.env.BATON_ENDPOINT}.none`];
    const { err } = await baton(["remap", address, ...repeats, ...endpoints]);
    expect(err).toBe('warning: --to takes one value, so "vm-b" replaces "vm-c"\n');
    const policy = { udp: { exceptPorts: [53, 123, 500] } };
    expect(setup.cluster.requests("createRemap")).toMatchObject([{ target: "vm-b", policy }]);
  });

  it("print an empty JSON list if there are no flows", async () => {
    await using setup = await setUp();
    expect(await baton(["flows", address, "--json"], setup.env)).toEqual({ code: 0, err: "", out: "[]\n" });
  });
});

describe("commands that change the cluster", () => {
  it("send one request each, with the name of the user", async () => {
    await using setup = await setUp();
    const added = await baton(["addresses", "add", "2001:DB8::1", "--instance", "vm-b", "--json"], setup.env);
    expect(JSON.parse(added.out)).toMatchObject({ address: "2001:db8::1", instance: "vm-b" });
    expect((await baton(["addresses", "rm", address], setup.env)).code).toBe(0);
    expect((await baton(["instances", "rm", "vm-b", "--json"], setup.env)).out).toBe('{"removed":"vm-b"}\n');
    expect((await baton(["gateways", "rm", "gw1"], setup.env)).code).toBe(0);
    expect((await baton(["cluster", "begin-anew"], setup.env)).out).toBe("gw1, vm-a: no longer held back\n");
    const moved = await baton(["cluster", "move", "7", "--to", "tracker2", "--json"], setup.env);
    expect(moved.out).toBe('{"shard":7,"primary":"tracker2","epoch":2}\n');
    const relaid = await baton(["cluster", "buckets", address, "4", "--json"], setup.env);
    expect(relaid.out).toBe(`{"address":"${address}","buckets":4,"generation":2,"epoch":3}\n`);
    const waited = await baton(["cluster", "buckets", address, "1", "--wait"], setup.env);
    expect(waited.out).toBe(`${address} has one bucket from epoch 3 on\n`);
    expect(setup.cluster.asked.map(({ method }) => method)).toEqual([
      "addAddress",
      "listInstances",
      "listInstances",
      "removeAddress",
      "removeInstance",
      "removeGateway",
      "beginAnew",
      "moveShard",
      "setBuckets",
      "setBuckets",
      "listShards",
    ]);
    expect(setup.cluster.requests("setBuckets")).toMatchObject([
      { address, buckets: 4 },
      { address, buckets: 1 },
    ]);
    expect(setup.cluster.requests("addAddress")).toMatchObject([{ requestedBy: expect.stringMatching(/^tester@/) }]);
  });
});

describe("baton remap", () => {
  it("starts a remap and prints the command that watches it", async () => {
    await using setup = await setUp();
    const started = await baton(["remap", address, "--to", "vm-b"], setup.env);
    expect(started.code).toBe(0);
    expect(started.out).toContain("baton remaps watch r1");
    const [request] = setup.cluster.requests<CreateRemapRequest>("createRemap");
    expect(request).toMatchObject({ address, target: "vm-b", requestedBy: expect.stringMatching(/^tester@/) });
    expect(request?.policy).toEqual({
      ports: [],
      checks: [],
      onFailure: 0,
      steer: 0,
      deadlineMs: undefined,
      onDeadline: 0,
      lingerMs: undefined,
      unknown: 0,
      returnPath: 0,
      channel: 0,
      follow: undefined,
      offlineSource: false,
    });
  });

  it("requests exactly the policy of its options", async () => {
    await using setup = await setUp();
    const options = "--deadline 1h30m --on-deadline cut --linger 250ms --unknown drop --return direct --channel vxlan";
    const args = [
      "remap",
      address,
      "--to",
      "vm-b",
      ...options.split(" "),
      "--no-follow",
      "--offline-source",
      "--yes",
      "--json",
    ];
    const started = await baton(args, setup.env);
    expect(started.out).toBe(`${remapToText(freshRemap)}\n`);
    expect(setup.cluster.requests<CreateRemapRequest>("createRemap")[0]?.policy).toEqual({
      ports: [],
      checks: [],
      onFailure: 0,
      steer: 0,
      deadlineMs: 5_400_000n,
      onDeadline: 1,
      lingerMs: 250n,
      unknown: 2,
      returnPath: 2,
      channel: 3,
      follow: false,
      offlineSource: true,
    });
  });

  it("sends a new idempotency key on every run", async () => {
    await using setup = await setUp();
    await baton(["remap", address, "--to", "vm-b"], setup.env);
    await baton(["remap", address, "--to", "vm-b"], setup.env);
    const keys = setup.cluster.requests<CreateRemapRequest>("createRemap").map(({ idempotencyKey }) => idempotencyKey);
    expect(new Set(keys).size).toBe(2);
    expect(keys[0]).toMatch(/^[0-9a-f-]{36}$/);
  });

  it("starts nothing with --dry-run, and exits with 3 if the remap would be refused", async () => {
    await using setup = await setUp();
    expect(
      JSON.parse((await baton(["remap", address, "--to", "vm-b", "--dry-run", "--json"], setup.env)).out),
    ).toMatchObject({
      targetPrivate: "10.77.0.12",
      flows: 3,
      refusals: [],
    });
    expect(setup.cluster.requests("createRemap")).toEqual([]);
    const refusals = [{ code: "INSTANCE_DOWN", message: "start its agent" }] as const;
    await using off = await setUp({ preview: { ...preview, refusals } });
    const refused = await baton(["remap", address, "--to", "vm-b", "--dry-run"], off.env);
    expect([refused.code, refused.out]).toEqual([3, expect.stringContaining("INSTANCE_DOWN: start its agent")]);
  });

  it("ends with --wait draining when the drain begins, and prints one JSON object per change", async () => {
    const watched = [freshRemap, { ...freshRemap, phase: "arming" as const }, drainingRemap];
    await using setup = await setUp({ watched });
    const done = await baton(["remap", address, "--to", "vm-b", "--wait", "draining", "--json"], setup.env);
    expect(done.code).toBe(0);
    expect(lines(done.out)).toEqual(watched.map(remapToText));
  });

  it("continues past draining with --wait completed", async () => {
    await using setup = await setUp({ watched: [freshRemap, drainingRemap, cutRemap], holder: "vm-b" });
    const done = await baton(["remap", address, "--to", "vm-b", "--wait", "completed"], setup.env);
    expect(done.code).toBe(0);
    expect(lines(done.out)).toEqual([
      "203.0.113.10 vm-a → vm-b: preparing",
      "203.0.113.10 vm-a → vm-b: draining, 57 of 200 open",
      "203.0.113.10 vm-a → vm-b: completed (cut), 0 of 200 open, 57 connections cut: gw1 is silent",
    ]);
  });

  it("exits with 0 if the remap is already completed, and with 1 if it was aborted", async () => {
    await using completed = await setUp({ watched: [cutRemap] });
    expect((await baton(["remap", address, "--to", "vm-b", "--wait", "draining"], completed.env)).code).toBe(0);
    await using aborted = await setUp({ watched: [freshRemap, abortedRemap] });
    const failed = await baton(["remap", address, "--to", "vm-b", "--wait", "completed", "--json"], aborted.env);
    expect([failed.code, lines(failed.out).at(-1)]).toEqual([1, remapToText(abortedRemap)]);
  });

  it("exits with 1 after --wait completed if the address has returned to the source, which is then not free", async () => {
    await using setup = await setUp({ watched: [drainingRemap, cutRemap], holder: "vm-a" });
    const done = await baton(["remap", address, "--to", "vm-b", "--wait", "completed"], setup.env);
    expect(done).toMatchObject({
      code: 1,
      err: expect.stringContaining("vm-a is in use: 203.0.113.10 is mapped to vm-a"),
    });
    expect(await baton(["remaps", "watch", "r7"], setup.env)).toMatchObject({ code: 1 });
  });

  it("reaches coordinators directly, whatever proxy the environment names", async () => {
    const endpoint = `127.0.0.1:${await freePort()}`;
    await using _cluster = await serveCluster(endpoint);
    const proxies = { http_proxy: "http://127.0.0.1:9", https_proxy: "http://127.0.0.1:9" };
    expect(await baton(["addresses"], { BATON_ENDPOINT: endpoint, ...proxies })).toMatchObject({ code: 0, err: "" });
  });
});

describe("baton flows", () => {
  const instance = { addresses: [ip(address)], flowsUnknown: true, troubles: ["no connection to NATS at n1:4222"] };
  const reason = "The newest connections of vm-a may be missing: no connection to NATS at n1:4222\n";

  it("never shows connections that are not known as none (B6)", async () => {
    await using setup = await setUp({ instance });
    const table = await baton(["flows", address], setup.env);
    expect(table).toEqual({ code: 1, err: reason, out: "The open connections are not known.\n" });
    expect(await baton(["flows", address, "--json"], setup.env)).toEqual({ code: 1, err: reason, out: "[]\n" });
  });

  it("says that the tracker's table is behind (B6)", async () => {
    await using setup = await setUp({ behind: "the tracker t1 is rebuilding shard 3" });
    expect(await baton(["flows", address], setup.env)).toEqual({
      code: 1,
      err: "The list may be out of date: the tracker t1 is rebuilding shard 3\n",
      out: "The open connections are not known.\n",
    });
  });

  it("lists what is known, with a note that connections may be missing", async () => {
    await using setup = await setUp({ instance, flows: [flow] });
    const found = await baton(["flows", address], setup.env);
    expect(found).toMatchObject({ code: 0, err: reason, out: expect.stringContaining("198.51.100.2") });
    expect((await baton(["instances"], setup.env)).out).toContain("vm-a: no connection to NATS at n1:4222");
  });
});

describe("baton remaps", () => {
  it("shows and changes a remap", async () => {
    await using setup = await setUp();
    expect((await baton(["remaps", "show", "r7", "--json"], setup.env)).out).toBe(
      `${remapToText({ ...freshRemap, id: "r7" })}\n`,
    );
    expect(JSON.parse((await baton(["remaps", "abort", "r7", "--json"], setup.env)).out)).toMatchObject({
      id: "remap-back",
    });
    for (const order of ["cut", "release"]) expect((await baton(["remaps", order, "r7"], setup.env)).code).toBe(0);
    expect((await baton(["remaps", "deadline", "r7", "1h"], setup.env)).code).toBe(0);
    expect((await baton(["addresses", "remove", address], setup.env)).out).toContain("no longer mapped");
    expect((await baton(["remaps", "deadline", "r7", "none"], setup.env)).code).toBe(0);
    const requestedBy = expect.stringMatching(/^tester@/);
    expect(setup.cluster.requests("setDeadline")).toEqual([
      { id: "r7", deadlineMs: 3_600_000n, requestedBy },
      { id: "r7", deadlineMs: undefined, requestedBy },
    ]);
  });

  it("stops watching at Ctrl-C, says that the remap continues, and exits with 130", async () => {
    await using setup = await setUp({ watched: [drainingRemap] });
    const watching = start(["remaps", "watch", "r1"], setup.env);
    await expect.poll(watching.out, { timeout: 5_000 }).toContain("draining");
    watching.child.kill("SIGINT");
    const ended = await watching.ended;
    expect(ended.code).toBe(130);
    expect(ended.err).toBe("Stopped watching. The remap continues; to watch it again: baton remaps watch r1\n");
    expect(setup.cluster.asked.map(({ method }) => method)).toEqual(["listRemaps", "listRemaps", "watchRemap"]);
  });

  it("continues to watch when its coordinator stops", async () => {
    using directory = socketDirectory();
    const [one, two] = [directory.endpoint("1"), directory.endpoint("2")];
    const first = await serveCluster(one, { watched: [drainingRemap] });
    await using _second = await serveCluster(two, { watched: [drainingRemap, cutRemap], holder: "vm-b" });
    const watching = start(["remaps", "watch", "r1", "--json", "--endpoint", `${one},${two}`]);
    await expect.poll(watching.out, { timeout: 5_000 }).toContain("draining");
    await first[Symbol.asyncDispose]();
    const ended = await watching.ended;
    expect([ended.code, lines(ended.out).at(-1)]).toEqual([0, remapToText(cutRemap)]);
  });
});

describe("on a terminal", () => {
  /** Runs a command on a terminal, which `script` provides. */
  const onTerminal = (command: string, env: NodeJS.ProcessEnv) =>
    start(["-qefc", `${launcher} ${command}`, "/dev/null"], { TERM: "xterm", ...env }, "script");

  it("redraws a watched remap in place and in colour, and shows the cursor again at the end", async () => {
    await using setup = await setUp({ watched: [drainingRemap, cutRemap], holder: "vm-b" });
    const { out, code } = await onTerminal("remaps watch r1", setup.env).ended;
    expect(code).toBe(0);
    expect(out).toContain("█");
    expect(out).toMatch(new RegExp(`${escapeCode}\\[\\d+A\r${escapeCode}\\[J`));
    expect(out).toContain("\u001b[32m");
    expect(out.indexOf("\u001b[?25h")).toBeGreaterThan(out.lastIndexOf("completed"));
  });

  it("uses no colours with NO_COLOR", async () => {
    await using setup = await setUp({ watched: [cutRemap] });
    const { out } = await onTerminal("remaps watch r1", { ...setup.env, NO_COLOR: "1" }).ended;
    expect(out).not.toMatch(new RegExp(`${escapeCode}\\[\\d+m`));
  });

  it("shows a preview of a remap, and starts it only after a yes", async () => {
    await using setup = await setUp();
    const asking = onTerminal(`remap ${address} --to vm-b`, setup.env);
    await expect.poll(asking.out, { timeout: 5_000 }).toContain("Start this remap? [y/N]");
    expect(asking.out()).toContain("the remap can start");
    asking.child.stdin?.write("n\n");
    expect((await asking.ended).code).toBe(1);
    expect(setup.cluster.requests("createRemap")).toEqual([]);
    const agreeing = onTerminal(`remap ${address} --to vm-b`, setup.env);
    await expect.poll(agreeing.out, { timeout: 5_000 }).toContain("Start this remap? [y/N]");
    agreeing.child.stdin?.write("y\n");
    expect((await agreeing.ended).code).toBe(0);
    expect(setup.cluster.requests("createRemap")).toHaveLength(1);
  });

  it("starts nothing if the input ends at the question", async () => {
    await using setup = await setUp();
    const asking = onTerminal(`remap ${address} --to vm-b`, setup.env);
    await expect.poll(asking.out, { timeout: 5_000 }).toContain("Start this remap? [y/N]");
    asking.child.stdin?.write("\u0004");
    expect((await asking.ended).code).toBe(1);
    expect(setup.cluster.requests("createRemap")).toEqual([]);
  });

  it("starts nothing after Ctrl-C at the question", async () => {
    await using setup = await setUp();
    const asking = onTerminal(`remap ${address} --to vm-b`, setup.env);
    await expect.poll(asking.out, { timeout: 5_000 }).toContain("Start this remap? [y/N]");
    asking.child.stdin?.write("\u0003");
    expect((await asking.ended).code).toBe(130);
    expect(setup.cluster.requests("createRemap")).toEqual([]);
  });
});

describe("error handling", () => {
  it.each([
    ["ADDRESS_BUSY", 3, "refused"],
    ["UNKNOWN_ADDRESS", 3, "refused"],
    ["ADDRESS_EXISTS", 3, "refused"],
    ["UNSUPPORTED", 3, "refused"],
    ["INVALID_ARGUMENT", 2, "failed"],
    ["NODE_TIMEOUT", 1, "failed"],
  ] as const)("after error %s, exits with %d and prints the error to standard error", async (code, exitCode, verb) => {
    await using setup = await setUp({ refuse: { createRemap: { code, message: "cause: next step" } } });
    const failed = await baton(["remap", address, "--to", "vm-b", "--json"], setup.env);
    expect(failed).toEqual({ code: exitCode, out: "", err: `baton: ${verb} (${code}): cause: next step\n` });
  });

  it("reports an invalid answer of the server and does not crash", async () => {
    await using setup = await setUp({ flows: [{ ...flow, owner: "no such\nname" }] });
    const failed = await baton(["flows", address], setup.env);
    expect([failed.code, failed.err]).toEqual([1, expect.stringContaining("flow.owner: expected a name")]);
  });

  it("exits with 4 if no coordinator answers, and names every endpoint and the next step", async () => {
    using directory = socketDirectory();
    const failed = await baton(["addresses", "--endpoint", `${directory.endpoint("x")},127.0.0.1:1`]);
    expect(failed.code).toBe(4);
    expect(failed.err).toMatch(/connect ENOENT .*; 127\.0\.0\.1:1: connect ECONNREFUSED .*\nnext: .*BATON_ENDPOINT\n$/);
  });

  it.each([
    [["remap", "not-an-address", "--to", "vm-b"], "Expected an IP address"],
    [["remap", address], "required option '--to <instance>'"],
    [["remap", address, "--to", "vm-b", "--deadline", "30"], "Expected a duration like"],
    [["remap", address, "--to", "vm-b", "--wait", "forever"], "Allowed choices are draining, completed"],
    [["remaps", "deadline", "r1", "soon"], "use none"],
    [["flows", "--since", "2026-02-30"], "Expected a time like"],
    [["flows", "--since", "9999-01-01 12:00"], "in the future"],
    [["flows", "--port", "65536"], "a port from 1 to 65535"],
    [["flows", "--owner", ""], "Expected the name of an instance"],
    [["flows", "--end", "reset"], "--end needs --since or --follow"],
    [["flows", "--by", "peer", "--follow"], "can't be used with --follow"],
    [["flows", "--since", "1h", "--until", "2h"], "is not later than --since"],
    [["floating", "init", "10.0.1.100", "--peer", "10.0.1.0/24"], "not a network"],
    [["flows", address, "--limit", "-1"], "Expected a whole number"],
    [["addresses", "--jsn"], "unknown option"],
    [["nonsense"], "unknown command"],
    [["addresses"], "no coordinator endpoint is set"],
    [["addresses", "--endpoint", "http://x"], "is not an endpoint"],
  ])("exits with 2 on wrong usage: baton %s", async (args, message) => {
    const failed = await baton(args);
    expect(failed.code).toBe(2);
    expect(failed.out).toBe("");
    expect(failed.err).toContain(message);
    expect(failed.err).toContain("next: ");
  });

  it("skips an unreachable coordinator, and continues with the leader that a follower names", async () => {
    using directory = socketDirectory();
    const details = { leader: directory.endpoint("leader") };
    await using leader = await serveCluster(directory.endpoint("leader"));
    const refuse = { createRemap: { code: "NOT_LEADER", message: "not me", details } } as const;
    await using _follower = await serveCluster(directory.endpoint("follower"), { refuse });
    const endpoints = `${directory.endpoint("dead")},${directory.endpoint("follower")}`;
    const started = await baton(["remap", address, "--to", "vm-b", "--endpoint", endpoints]);
    expect([started.code, started.err]).toEqual([0, ""]);
    expect(leader.requests("createRemap")).toHaveLength(1);
  });
});

describe("the launcher", () => {
  it("finds its installation through symbolic links", async () => {
    using directory = socketDirectory();
    const link = join(directory.endpoint("").slice("unix:".length), "baton");
    symlinkSync(launcher, `${link}-1`);
    symlinkSync("baton-1", link);
    expect(await start(["--version"], {}, link).ended).toMatchObject({ code: 0, out: "0.8.0\n" });
  });

  it("exits without an error if the reader closes the pipe", async () => {
    await using setup = await setUp({ flows: Array(20_000).fill(flow) });
    const ended = await start(["-c", `${launcher} flows ${address} --json | head -c 10`], setup.env, "sh").ended;
    expect(ended).toEqual({ code: 0, out: '[{"address', err: "" });
  });
});

describe("baton remap with several addresses, at a coordinator that starts one remap with each call", () => {
  const command = ["remap", address, "2001:DB8:F:0::10", "2001:db8:f::10", "--to", "vm-b", "--json"];

  it("starts one remap for each address, however it is written", async () => {
    await using setup = await setUp();
    const { code, out } = await baton(command, setup.env);
    const requests = setup.cluster.requests<CreateRemapRequest>("createRemap");
    expect({ code, printed: lines(out).length }).toEqual({ code: 0, printed: 2 });
    expect(requests.map((request) => request.address)).toEqual([address, "2001:db8:f::10"]);
    expect(new Set(requests.map((request) => request.idempotencyKey)).size).toBe(2);
  });

  it("starts none if one would be refused", async () => {
    await using setup = await setUp({
      preview: { ...preview, refusals: [{ code: "NO_FREE_PRIVATE", message: "none is free" }] },
    });
    expect(await baton(command, setup.env)).toMatchObject({ code: 3, err: expect.stringContaining("none is free") });
    expect(setup.cluster.requests("createRemap")).toEqual([]);
  });
});
