/**
 * One remap with `--affinity client`, in both families. Each test continues the one before. At the switch, client1 has a TCP
 * connection at the source, client2 a UDP flow, and client3 only a flow at a UDP port that moves.
 */
import { spawn } from "node:child_process";
import { afterAll, beforeAll, expect, it } from "vitest";
import { killed } from "../support/killed.ts";
import { AffinityLab, type ClientName, clients, publicAddresses, published } from "./affinity-lab.ts";
import { families, instances, soon } from "./dual-lab.ts";
import { addressesOf } from "./lab-fixture.ts";
import { untilUdpSettled } from "./translated/conversations.ts";

const ports = {
  session: 6_200,
  service: 6_201,
  late: 6_202,
  nobody: 6_203,
  rare: 6_204,
  rejected: 6_205,
  moved: 6_253,
} as const;
const [gre, esp] = [47, 50];
const ping = { ipv4: 1, ipv6: 58 } as const;

const addressOf = (client: ClientName, family: (typeof families)[number]): string =>
  addressesOf[family].clientAddress.replace(/2$/, `${2 + clients.indexOf(client)}`);

export function affinityRemap(theme: string, ...options: readonly string[]): void {
  let lab: AffinityLab;

  beforeAll(async () => {
    lab = await AffinityLab.start(theme);
    for (const host of instances) {
      for (const port of [ports.session, ports.service, ports.moved]) await lab.at(host).call("serve", port, host);
      await lab.at(`${host}-container`).call("serve", published.inner, `container of ${host}`);
      // Docker's proxy has such sockets.
      await lab.at(host).call("serve", published.port, "proxy");
    }
    for (const address of publicAddresses) {
      await lab.at("client1").call("join", "tcp", address, ports.session);
      await lab.at("client2").call("join", "udp", address, ports.session);
      await lab.at("client3").call("join", "udp", address, ports.moved);
    }
    const times = ["--affinity-grace=2s", "--udp-idle=2s", "--linger=1s"];
    await lab.remap("--affinity=client", `--udp=move:${ports.moved}`, ...times, ...options);
    await untilUdpSettled(() => lab.fixture.nft("vm-b", "list sets inet"));
  }, 120_000);
  afterAll(() => lab?.[Symbol.asyncDispose]());

  it("gives the source the new connections and UDP flows of its clients, except at UDP ports that move", async () => {
    const served = await Promise.all(clients.map((client) => lab.ask(client, ports.service)));
    expect(served).toEqual([["vm-a"], ["vm-a"], ["vm-b"]]);
    expect(await lab.ask("client1", published.port)).toEqual(["container of vm-a"]);
    expect(await lab.ask("client1", ports.moved, ["udp"])).toEqual(["vm-b"]);
  });

  it("gives the source their packets of other protocols, and returns its own", () => otherProtocols(lab));

  it("sends nobody to a server that has stopped listening, on the host or in a container", async () => {
    await lab.at("vm-a").call("stop", ports.service);
    await lab.at("vm-a-container").call("stop", published.inner);
    for (const client of ["client1", "client2", "client1"] as const) {
      const served = await Promise.all([lab.ask(client, ports.service), lab.ask(client, published.port)]);
      expect(served, client).toEqual([["vm-b"], ["container of vm-b"]]);
    }
  });

  it("sends nobody to a port that the source's firewall rejects, as kube-proxy does for a service without pods", async () => {
    await lab.at("vm-b").call("serve", ports.rejected, "vm-b");
    const reject = `meta l4proto { tcp, udp } th dport ${ports.rejected} reject`;
    await lab.fixture.nft("vm-a", `table inet proxy { chain i { type filter hook input priority 0; ${reject}; }; }`);
    // Clients arrive at a relay, so its firewall also decides about the target's connections (D43).
    const expected = options.includes("--steer=source") ? "ECONNREFUSED" : "vm-b";
    // Linux limits its ICMP errors for each client, and a later test needs one for client1.
    expect(await lab.ask("client2", ports.rejected)).toEqual([expected]);
  });

  it("applies at once at a port that the source opens late, and again when it listens again", async () => {
    for (const host of instances) await lab.at(host).call("serve", ports.late, host);
    expect(await lab.ask("client1", ports.late)).toEqual(["vm-a"]);
    await lab.at("vm-a").call("serve", ports.service, "vm-a");
    await lab.at("vm-a-container").call("serve", published.inner, "container of vm-a");
    await expect.poll(() => lab.ask("client1", ports.service), { ...soon, interval: 200 }).toEqual(["vm-a"]);
    await expect.poll(() => lab.ask("client1", published.port), soon).toEqual(["container of vm-a"]);
  });

  it("refuses a client if neither instance listens, and serves one that repeats its datagram much later", async () => {
    await lab.at("vm-b").call("serve", ports.rare, "vm-b");
    const askOnce = () =>
      Promise.all(publicAddresses.map((address) => lab.at("client1").call("ask", "udp", address, ports.rare, 1)));
    expect(await askOnce()).toEqual(["no answer", "no answer"]);
    expect(await lab.ask("client1", ports.nobody)).toEqual(["ECONNREFUSED"]);
    const rules = async () => (await Promise.all(instances.map((host) => lab.fixture.nft(host, "list sets")))).join("");
    await expect.poll(rules, { ...soon, interval: 200 }).not.toMatch(new RegExp(`[{,]\\s+\\S+ \\. ${ports.rare} [^.]`));
    expect(await askOnce()).toEqual(["vm-b", "vm-b"]);
  });

  it("ends the drain when the clients have closed their flows, although they still ping", async () => {
    await using pings = new AsyncDisposableStack();
    for (const address of publicAddresses) {
      const [program = "", ...args] = [...lab.fixture.inside("client1"), "ping", "-qi0.2", address];
      pings.adopt(spawn(program, args, { stdio: "ignore" }), killed);
    }
    for (const client of clients) await lab.at(client).call("leave");
    const ended = { outcome: "completed", flows: { lost: 0, cut: 0 } };
    expect(await lab.completed()).toMatchObject([ended, ended]);
    expect(await lab.ask("client1", ports.service)).toEqual(["vm-b"]);
  });
}

async function otherProtocols(lab: AffinityLab): Promise<void> {
  const from = (senders: readonly ClientName[]) =>
    families.flatMap((family) =>
      senders.flatMap((client) => [ping[family], gre, esp].map((number) => `${addressOf(client, family)} ${number}`)),
    );
  const fromClients = async (host: (typeof instances)[number]) =>
    (await lab.arrivals(host)).filter((arrival) => from(clients).includes(arrival));
  for (const family of families) {
    const { publicAddress, privateOf } = addressesOf[family];
    for (const client of clients) {
      for (const number of [gre, esp])
        await lab.at(client).call("sendRaw", number, addressOf(client, family), publicAddress);
      expect(await lab.fixture.exec(client, "ping", "-c1", "-W5", publicAddress)).toContain("1 received");
    }
    await lab.at("vm-a").call("sendRaw", esp, privateOf["vm-a"], addressOf("client1", family));
  }
  await expect.poll(() => fromClients("vm-a"), soon).toEqual(from(["client1", "client2"]).sort());
  expect(await fromClients("vm-b")).toEqual(from(["client3"]).sort());
  const answers = publicAddresses.map((address) => `${address} ${esp}`).sort();
  await expect.poll(() => lab.arrivals("client1"), soon).toEqual(answers);

  // Both instances get the answers to their own pings.
  for (const host of instances)
    for (const family of families) {
      const own = addressesOf[family].privateOf[host];
      const pinged = await lab.fixture.exec(host, "ping", "-c1", "-W5", "-I", own, addressOf("client2", family));
      expect(pinged).toContain("1 received");
    }
}
