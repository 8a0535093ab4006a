import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { emptyMemory, forgetAfterMs, present, remember } from "../../../../src/cluster/authority/endpoint-memory.ts";
import { Identity, writeSecretFile } from "../../../../src/cluster/authority/identity.ts";
import { useIdentity } from "../../../../src/cluster/authority/own-identity.ts";
import { ServerChoice } from "../../../../src/cluster/bus/server-choice.ts";
import { EndpointChoice } from "../../../../src/cluster/rpc/client/endpoint-choice.ts";
import {
  endpointsFile,
  knownEndpoints,
  liveEndpoints,
  pointEndpoints,
  presentEndpoints,
} from "../../../../src/cluster/rpc/known-endpoints.ts";
import { EndpointFeed, forOtherHosts } from "../../../../src/cluster/rpc/server/endpoint-feed.ts";
import { testAuthority, testIdentity } from "../../../support/identities.ts";

const hosts = (...names: readonly string[]) => ({
  coordinators: names.map((name) => `${name}:7400`),
  trackers: names.map((name) => `${name}:7410`),
  nats: names.map((name) => `${name}:4222`),
  seeds: names.map((name) => `${name}:7420`),
});

describe("the memory of endpoints", () => {
  const all = remember(emptyMemory, hosts("c1", "c2", "c3"), 0);

  it("keeps what one answer lacks, behind the others", () => {
    const partial = remember(all, hosts("c2"), 10 * forgetAfterMs);
    expect(partial).toMatchObject(hosts("c2", "c1", "c3"));
    expect(present(partial, "nats")).toEqual(["c2:4222"]);
    expect(remember(partial, hosts("c1", "c2", "c3"), 20 * forgetAfterMs)).toEqual(all);
  });

  it("forgets a server that has been missing for a day", () => {
    const missing = remember(remember(all, hosts("c2", "c3"), 5), hosts("c2", "c3"), forgetAfterMs);
    expect(missing).toMatchObject(hosts("c2", "c3", "c1"));
    expect(remember(missing, hosts("c2", "c3"), 5 + forgetAfterMs)).toEqual({
      ...hosts("c2", "c3"),
      missingSinceMs: {},
    });
  });

  it("never forgets all servers of a kind", () => {
    expect(remember(remember(all, hosts(), 0), hosts(), 2 * forgetAfterMs)).toMatchObject(hosts("c1", "c2", "c3"));
  });

  it("is bounded, and drops first what has been missing longest", () => {
    let memory = emptyMemory;
    for (let step = 0; step < 100; step++) memory = remember(memory, hosts(`c${step}`), step);
    expect(memory.nats).toEqual(Array.from({ length: 16 }, (_, index) => `c${99 - index}:4222`));
    expect(Object.keys(memory.missingSinceMs)).toHaveLength(4 * 15);
  });
});

describe("saved endpoints", () => {
  let directory: string;
  let file: string;
  const write = async (cluster: string) => {
    const { content } = await testIdentity(await testAuthority(cluster), { role: "agent", name: "vm-a" });
    writeSecretFile(file, JSON.stringify(content));
  };
  const read = () => knownEndpoints(Identity.read(file));
  const learn = (known = read()) => {
    known.learn(hosts("c1", "c2"), 0);
    known.save();
  };

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "baton-endpoints-"));
    file = join(directory, "agent.json");
    await write("one");
  });

  afterEach(() => {
    useIdentity(undefined);
    rmSync(directory, { recursive: true });
  });

  it("outlast a restart, and add no key to the identity", () => {
    const keys = () => Object.keys(JSON.parse(readFileSync(file, "utf8"))).toSorted();
    const before = keys();
    learn();
    expect(read().all("nats")).toEqual(["c1:4222", "c2:4222"]);
    expect(Identity.read(file).content.coordinators).toEqual(["c1:7400", "c2:7400", "127.0.0.1:1"]);
    expect(keys()).toEqual(before);
  });

  it("come after a Unix socket and before the configured ones", () => {
    const endpoints = liveEndpoints("trackers", ["old:7410", "unix:/run/t"]);
    expect(endpoints()).toEqual(["old:7410", "unix:/run/t"]);
    learn();
    useIdentity(Identity.read(file));
    expect(endpoints()).toEqual(["unix:/run/t", "c1:7410", "c2:7410", "old:7410"]);
    expect(presentEndpoints("trackers", ["old:7410", "unix:/run/t"])()).toEqual(["unix:/run/t", "c1:7410", "c2:7410"]);
  });

  it("of another cluster, or in a damaged file, are ignored", async () => {
    learn();
    await write("two");
    expect(read().all("coordinators")).toEqual(["127.0.0.1:1"]);
    writeFileSync(endpointsFile(file), "{");
    chmodSync(endpointsFile(file), 0o600);
    expect(read().all("nats")).toEqual([]);
  });

  it("don't replace an identity that `baton join` has written meanwhile", async () => {
    const running = read();
    await write("one");
    const joined = readFileSync(file, "utf8");
    learn(running);
    expect(readFileSync(file, "utf8")).toBe(joined);
  });

  it("can be pointed at another host, also under a running service", () => {
    const running = read();
    learn(running);
    pointEndpoints(file, { coordinators: ["new:7400"] });
    expect(read().all("coordinators")).toEqual(["new:7400"]);
    running.reload();
    expect(running.present("coordinators")).toEqual(["new:7400"]);
  });
});

describe("a coordinator", () => {
  it("tells nothing that means something else on another host, and no password", () => {
    const nats = ["127.0.0.1:4222", "nats://user:secret@10.0.0.1:4223", "tls://nats.example.com", "[fd00::1]:4222"];
    const coordinators = ["unix:/run/c.sock", "0.0.0.0:7400", "[::]:7400", "10.0.0.1:7400"];
    expect(forOtherHosts({ coordinators, nats, trackers: ["localhost:7410"], seeds: ["10.0.0.1:0"] })).toEqual({
      ...hosts(),
      coordinators: ["10.0.0.1:7400"],
      nats: ["10.0.0.1:4223", "nats.example.com:4222", "[fd00::1]:4222"],
    });
    expect(forOtherHosts(hosts("127.0.0.1"))).toEqual(hosts("127.0.0.1"));
  });

  it("tells a watcher of every change", async () => {
    let current = hosts("c1");
    const watch = new EndpointFeed(() => current).watch(new AbortController().signal);
    expect((await watch.next()).value).toEqual(hosts("c1"));
    const next = watch.next();
    current = hosts("c1", "c2");
    expect((await next).value).toEqual(hosts("c1", "c2"));
    await watch.return();
  });
});

describe("a host that is gone", () => {
  it("is left out of a node's next tries, which include coordinators that it has just learnt", () => {
    const endpoints = ["c1:1", "c2:1"];
    const choice = new EndpointChoice(
      () => endpoints,
      () => 0,
    );
    const refused = () => choice.after({ kind: "lost", served: false }).endpoint;
    expect([choice.first().endpoint, choice.after({ kind: "timeout" }).endpoint]).toEqual(["c1:1", "c2:1"]);
    endpoints.push("c3:1");
    expect([refused(), refused(), refused()]).toEqual(["c3:1", "c2:1", "c3:1"]);
    expect(Array.from({ length: 25 }, refused)).toContain("c1:1");
  });

  it("costs the bus a short time, and is tried last after its connection was lost", () => {
    const choice = new ServerChoice(5_000);
    expect(choice.next(["a"], 0)).toEqual({ server: "a", timeoutMs: 5_000 });
    choice.lost("a", 60_000);
    const tries = Array.from({ length: 6 }, () => Object.values(choice.next(["a", "b", "c"], 60_000)).join(" "));
    expect(tries).toEqual(["b 1500", "c 1500", "a 1500", "b 3000", "c 3000", "a 3000"]);
  });
});
