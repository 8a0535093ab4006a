/** Hosts with firewalls, containers and connections of their own (SPEC D9, O5). */

import { type ChildProcessByStdio, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RemapJson } from "../../../../services/lab/demo/baton.ts";
import { readCardWatch, startCardWatch } from "../../../../services/lab/demo/watch.ts";
import { Client, startServer } from "../../../../services/lab/traffic/driver.ts";
import { ports } from "../../../../services/lab/traffic/protocol.ts";
import { none } from "../../../support/none.ts";
import { clientAddress, LabFixture, publicAddress, until } from "../../lab-fixture.ts";

const exitFailed = 1;
const boxAddress = "172.18.0.2";
/** Client's port of the connection with which the target's own connection collides. */
const sharedPort = 45_000;
/** Published for the container's echo server. Nothing listens there on the target. */
const sharedPublicPort = 7_999;

describe("a remap between hosts with firewalls and containers", () => {
  let fixture: LabFixture;
  let client: Client;
  let remap: RemapJson;
  let shared: SharedConnection | undefined;
  const box = `baton-t-hosts-box-${process.pid}`;
  const cleanUp = new AsyncDisposableStack();

  beforeAll(async () => {
    fixture = await LabFixture.start("hosts");
    cleanUp.use(fixture);
    client = fixture.client();
    await startCardWatch(fixture.namespace("client1"), "10.77.0.0/24");
  });

  afterAll(async () => {
    await cleanUp.disposeAsync();
  });

  it("aborts if the target's firewall drops forwarded packets, because the proof looks like the traffic", async () => {
    await fixture.nft("vm-b", "table ip docker { chain f { type filter hook forward priority 10; policy drop; }; }");
    const result = await fixture.baton("remap", publicAddress, "--to", "vm-b", "--yes", "--wait", "completed");
    await fixture.nft("vm-b", "delete table ip docker");
    expect(result.code).toBe(exitFailed);
    expect(result.json.at(-1)).toMatchObject({ phase: "aborted", error: { code: "CHANNEL_UNPROVEN" } });
  });

  it("names the firewall that stops a gateway's traffic, which is not ready then", async () => {
    await fixture.nft("gw1", "table ip late { chain f { type filter hook forward priority 10; policy drop; }; }");
    await until("gw1 to name the firewall", 30_000, async () => {
      await fixture.exec("client1", process.execPath, "-e", sendScript);
      return (await readiness("gw1")).includes(
        "nft add rule ip late f iifname eth0 oifname eth1 ct state untracked accept",
      );
    });
    await fixture.nft("gw1", "delete table ip late");
    await until("gw1 to be ready", 30_000, async () => {
      await fixture.exec("client1", process.execPath, "-e", sendScript);
      return !(await readiness("gw1")).includes("firewall");
    });
  });

  it("lets a host reach the fabric after a stateful firewall has started on it", async () => {
    const chain = "chain i { type filter hook input priority 0; policy drop; ct state established,related accept; }";
    await fixture.nft("vm-b", `table ip stateful { ${chain}; }`);
    const whoami = `http://10.77.0.11:${ports.http}/whoami`;
    expect(await fixture.exec("vm-b", "curl", "--silent", "--max-time", "20", whoami)).toContain("vm-a");
    await fixture.nft("vm-b", "delete table ip stateful");
  });

  it("keeps connections of a container behind the source's own address translation, and waits for their end", async () => {
    await startBox();
    await client.open({ group: "boxed", kind: "push", to: publicAddress, count: 10, intervalMs: 20 });
    shared = await SharedConnection.open(fixture.inside("client1"));
    cleanUp.use(shared);
    remap = await fixture.remap("vm-b", "draining");
    expect(await shared.echoes("after the switch")).toBe(true);
    for (const kind of (await client.report()).kinds)
      expect(kind).toMatchObject({ states: { open: kind.count }, servers: { box: kind.count }, failures: none });
    expect(remap.flows.atSwitch).toBe(11);
  });

  it("keeps old connections when a firewall starts on the target, and names the command that lets all packets pass (D23)", async () => {
    await fixture.nft("vm-b", "table ip late { chain f { type filter hook forward priority 10; policy drop; }; }");
    const command = /nft insert rule ip late f [^"]*accept/;
    const isNamed = ({ waitingFor }: RemapJson) => waitingFor.some(({ what }) => command.test(what));
    const warned = await fixture.follow(remap.id, isNamed);
    expect(await readiness("vm-b")).toMatch(command);
    await fixture.exec("vm-b", ...(command.exec(JSON.stringify(warned.waitingFor))?.[0] ?? "").split(" "));
    const seen = (await client.report()).kinds.map(({ bytes }) => bytes);
    await until("old connections to continue", 30_000, async () =>
      (await client.report()).kinds.every(({ bytes }, index) => bytes > (seen[index] ?? 0)),
    );
    expect(await shared?.echoes("behind the firewall")).toBe(true);
    await fixture.follow(remap.id, (now) => !isNamed(now));
    await fixture.nft("vm-b", "delete table ip late");
  });

  it("gives the target's own connection another port if it would collide with a followed one", async () => {
    const [listening, from] = await Promise.all([
      fixture.exec("client1", process.execPath, "-e", listenScript),
      fixture.exec("vm-b", process.execPath, "-e", connectScript),
    ]);
    expect(from.trim()).toBe("answered");
    expect(Number(listening)).not.toBe(sharedPublicPort);
    expect(await shared?.echoes("after the collision")).toBe(true);
  });

  it("answers the connections and UDP questions that the container begins during the drain (D21)", async () => {
    await fixture.server("client1");
    const outward = cleanUp.use(new Client(["ip", "netns", "exec", box]));
    const talk = { group: "out", to: clientAddress, count: 3, intervalMs: 20 };
    await outward.datagrams(talk);
    expect(await outward.open({ ...talk, kind: "echo" })).toMatchObject([{ servers: { client1: 3 }, failures: none }]);
    await expect
      .poll(() => outward.collect("out", { end: false }), { timeout: 30_000 })
      .toMatchObject({ servers: { client1: 3 } });
  });

  it("ends when the container's old connections end, although it still talks to the outside (D21)", async () => {
    await shared?.[Symbol.asyncDispose]();
    expect((await fixture.show(remap.id)).phase).toBe("draining");
    expect(await readCardWatch(fixture.namespace("client1"))).toEqual({ privateSource: 0, resets: 0 });
    for (const { failures } of await client.close("boxed")) expect(failures).toEqual({});
    const done = await fixture.follow(remap.id, (now) => now.phase === "completed");
    expect(done).toMatchObject({ outcome: "completed", flows: { remaining: 0, lost: 0 } });
    // The connections that the container has opened end with the drain, by resets.
    expect(await readCardWatch(fixture.namespace("client1"))).toMatchObject({ privateSource: 0 });
  });

  async function readiness(host: string): Promise<string> {
    const read = `fetch("http://127.0.0.1:9464/readyz").then((answer) => answer.text()).then(console.log)`;
    return await fixture.exec(host, process.execPath, "-e", read);
  }

  /** A container as Docker makes one: a network of its own behind vm-a, which publishes the servers' ports for it. */
  async function startBox(): Promise<void> {
    const ip = (...args: string[]) => execFileSync("ip", args);
    ip("netns", "add", box);
    cleanUp.defer(() => void execFileSync("ip", ["netns", "del", box]));
    const host = fixture.namespace("vm-a");
    ip("link", "add", "box0", "netns", host, "type", "veth", "peer", "name", "eth0", "netns", box);
    ip("-n", host, "addr", "add", "172.18.0.1/24", "dev", "box0");
    ip("-n", host, "link", "set", "box0", "up");
    ip("-n", box, "addr", "add", `${boxAddress}/24`, "dev", "eth0");
    ip("-n", box, "link", "set", "eth0", "up");
    ip("-n", box, "route", "add", "default", "via", "172.18.0.1");
    await fixture.exec("vm-a", "sysctl", "-qw", "net.ipv4.ip_forward=1");
    const published = `{ ${Object.values(ports).join(", ")} }`;
    await fixture.nft(
      "vm-a",
      `table ip docker { chain p { type nat hook prerouting priority dstnat; ip daddr 10.77.0.11 tcp dport ${published} dnat to ${boxAddress}; ip daddr 10.77.0.11 tcp dport ${sharedPublicPort} dnat to ${boxAddress}:${ports.echo}; }; }`,
    );
    await fixture.nft(
      "vm-a",
      `table ip docker { chain o { type nat hook postrouting priority srcnat; ip saddr ${boxAddress} oifname != box0 masquerade; }; }`,
    );
    cleanUp.use(await startServer(["ip", "netns", "exec", box], "box"));
  }
});

/** A connection to the container from one fixed port, in a process of its own. The server returns every line. */
class SharedConnection implements AsyncDisposable {
  readonly #process: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;

  private constructor(prefix: readonly string[]) {
    const [program = "", ...args] = [...prefix, process.execPath, "-e", shareScript];
    this.#process = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: this.#process.stdout })[Symbol.asyncIterator]();
  }

  static async open(prefix: readonly string[]): Promise<SharedConnection> {
    const connection = new SharedConnection(prefix);
    const greeting = await connection.#lines.next();
    expect(greeting.value).toBe("box");
    return connection;
  }

  async echoes(line: string): Promise<boolean> {
    this.#process.stdin.write(`${line}\n`);
    return (await this.#lines.next()).value === line;
  }

  /** Closes the connection, and waits until the other end has closed it. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.exitCode !== null) return;
    const ended = once(this.#process, "exit");
    this.#process.stdin.end();
    await ended;
  }
}

/** Sends some datagrams to the public address. */
const sendScript = `
const socket = require("node:dgram").createSocket("udp4");
let left = 5;
for (let sent = left; sent > 0; sent--) socket.send("x", 9, "${publicAddress}", () => { if (--left === 0) socket.close(); });`;

const shareScript = `
const socket = require("node:net").connect({ host: "${publicAddress}", port: ${sharedPublicPort}, localPort: ${sharedPort} });
process.stdin.pipe(socket).pipe(process.stdout);`;

/** Listens on the client's port of that connection. */
const listenScript = `
const server = require("node:net").createServer((socket) => {
  console.log(socket.remotePort);
  socket.end("answered");
  server.close();
});
server.listen({ host: "${clientAddress}", port: ${sharedPort} });`;

/** Connects from the followed connection's port at the public address to its port at the client. */
const connectScript = `
const { connect } = require("node:net");
const options = { host: "${clientAddress}", port: ${sharedPort}, localAddress: "10.77.0.112", localPort: ${sharedPublicPort} };
const attempt = (left) => {
  const socket = connect(options);
  socket.on("data", (data) => console.log(String(data)));
  socket.on("error", (error) => {
    if (left === 0 || error.code !== "ECONNREFUSED") throw error;
    setTimeout(attempt, 100, left - 1);
  });
};
attempt(20);`;
