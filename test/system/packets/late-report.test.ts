/**
 * A client opens a connection with the ports of one that has ended at the owner, while the holder's agent writes a late
 * report of the old one. The test stops the agent between its calls of the kernel, and lets the SYN arrive there.
 */
import { execFileSync } from "node:child_process";
import { open as openFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { FlowKey } from "../../../src/core/flow/flow.ts";
import { ListedSets } from "../../support/agent-rules.ts";
import { temporaryDirectory } from "../../support/tracker.ts";
import { ip, states } from "../../unit/host/dataplane/agent-states.ts";
import { ipv6States } from "../../unit/host/dataplane/ipv6-states.ts";
import type { Actor } from "../kernel/actor.ts";
import type { PeerCalls } from "../kernel/peer.script.ts";
import { until } from "../lab-fixture.ts";
import { PacketNetwork } from "./network.ts";

const port = 8_080;
const limitMs = 20_000;

describe.each(["ipv4", "ipv6"] as const)("a client that reuses its ports over %s", (family) => {
  const { targetDraining, sourceSwitched } = family === "ipv4" ? states : ipv6States;
  let network: PacketNetwork;
  let client: Actor<PeerCalls>;
  let server: Actor<PeerCalls>;
  let listener: number;

  beforeAll(async () => {
    network = new PacketNetwork(family);
    await network.start();
    [client, server] = await Promise.all([network.peer("client"), network.peer("holder")]);
    listener = await server.call("listen", port);
    const peerLinkAddress = network.hosts.holder.exec("cat", "/sys/class/net/eth0/address").trim();
    const links = sourceSwitched.links.map((link) => ({ ...link, peerLinkAddress }));
    await network.apply({ ...sourceSwitched, links }, "owner");
    await network.apply(targetDraining);
    // Both kernels answer for real here. The owner notes the client's port before baton's rules see the packet.
    network.hosts.client.exec("nft", `insert rule inet capture arrivals tcp sport ${port} tcp flags & rst == 0 accept`);
    network.hosts.owner.exec(
      "nft",
      `delete table inet capture; table inet arrivals {
        set ports { type inet_service; flags dynamic; }
        chain arrivals { type filter hook prerouting priority -1000; tcp dport ${port} update @ports { tcp sport }; }
      }`,
    );
  });
  afterAll(() => network?.[Symbol.asyncDispose]());

  it.each([0, 1, 2, 3])("keeps its connection if its SYN comes after %i calls of the kernel (D9)", async (after) => {
    const { plan, hosts } = network;
    const peerPort = 41_000 + after;
    const key: FlowKey = { address: ip(plan.public), protocol: "tcp", peer: ip(plan.client), peerPort, port };
    const agent = await network.holderAgent();
    const isEstablished = () => hosts.holder.exec("ss", "-Htn", "state", "established").includes(`:${peerPort}`);
    const hasReachedOwner = () => hosts.owner.exec("nft", "list set inet arrivals ports").includes(String(peerPort));

    await using directory = await temporaryDirectory();
    const pipe = join(directory.path, "pause");
    execFileSync("mkfifo", [pipe]);
    const written = agent.call("followWithPause", { key, state: "closing" }, { after, pipe });
    await using pause = await openFile(pipe, "w");
    const socket = await client.call("connect", [plan.client, peerPort], [plan.public, port]);
    await until("the SYN at either host", limitMs, () => isEstablished() || hasReachedOwner());
    await pause.close();
    await written;

    // The owner drops the SYN. The client repeats it, and by then the holder has learnt that the old connection has ended.
    if (!isEstablished()) await agent.call("followWithPause", { key, state: "closed" });
    await until("the connection", limitMs, isEstablished);
    const accepted = await server.call("accept", listener);
    await client.call("send", socket, "hello");
    let received = "";
    await until("the text or a reset", limitMs, async () => {
      received += await server.call("receive", accepted);
      return received !== "" || network.resets().includes(peerPort);
    });
    expect({ received, isReset: network.resets().includes(peerPort) }).toEqual({ received: "hello", isReset: false });
    expect(new ListedSets(hosts.holder.exec("nft", "list sets")).elementsOf("adding_5")).toEqual([]);
  });
});
