import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { arpAnswers, expectHidden } from "../edges/hidden-address.ts";
import { Actor } from "./actor.ts";
import { Namespace } from "./namespace.ts";
import type { SourceRouteCalls } from "./source-routes.script.ts";

const [own, neighbour, address] = ["10.77.0.11", "10.77.0.12", "10.77.0.100"] as const;
const device = "baton-floating";

describe("source routes", () => {
  let host: Namespace;
  let peer: Namespace;
  let agent: Actor<SourceRouteCalls>;

  beforeEach(async () => {
    host = new Namespace("source-a");
    peer = new Namespace("source-b");
    host.connect("eth0", `${own}/24`, peer, "eth0", `${neighbour}/24`);
    agent = await Actor.start(host, "source-routes.script.ts");
  });
  afterEach(async () => {
    await agent?.[Symbol.asyncDispose]();
    for (const namespace of [host, peer]) namespace?.[Symbol.dispose]();
  });

  const keep = () => agent.call("keep", device, address);
  const change = (verb: "add" | "del") => host.ip(`address ${verb} ${address}/32 dev eth0`);
  const isDelivered = () => host.ip(`route get ${address}`).startsWith("local");
  const state = () => [host.ip("-d rule"), host.ip("-4 route show table local"), host.exec("nft", "list ruleset")];

  it("let a host send from an address that it neither lists nor attracts, until the address returns", async () => {
    await expect(agent.call("send", address, neighbour)).rejects.toThrow("EADDRNOTAVAIL");
    await keep();
    await agent.call("send", address, neighbour);
    await expect.poll(() => peer.exec("nstat", "-asz", "UdpNoPorts"), { timeout: 10_000 }).toMatch(/UdpNoPorts +1 /);
    expect(peer.ip(`neighbour show ${address}`)).not.toContain("lladdr");
    await expectHidden(host.name, peer.name, address);
    expect(isDelivered()).toBe(false);

    change("add");
    expect(isDelivered()).toBe(true);
    await keep();
    expect(await arpAnswers(host.name, peer.name, address)).toEqual(["request", "probe"]);
  });

  it("have a filter of probes that loads from a saved ruleset, and expires there", async () => {
    await keep();
    peer.exec("nft", host.exec("nft", "list ruleset"));
    expect(peer.exec("nft", "list ruleset")).toContain(`${address} timeout 1m expires`);
  });

  it("replace the copies of version 0.3.0, and the host can send at every step", async () => {
    host.ip(`link add ${device} type bridge`);
    host.ip(`address add ${address}/32 dev ${device} scope host`);
    host.ip(`route del local ${address} table local`);
    const routes = `ip route get ${neighbour} from ${address} && ip route get ${address}`;
    const before = host.exec("sh", "-c", routes);
    expect(await agent.call("keepWatched", routes, device, address)).toEqual([before]);
    expect(host.ip("address")).not.toContain(address);
    expect(host.ip("link").match(/baton-floating\w*/g)).toEqual([device]);
  });

  it("don't keep routes that the kernel would delete with the address", async () => {
    const before = host.ip("route");
    change("add");
    host.ip(`route add default via ${neighbour} src ${address}`);
    host.ip(`route add 10.78.0.0/16 via ${neighbour} src ${address} metric 5`);
    await keep();
    expect(host.ip(`route show src ${address}`).trim().split("\n")).toHaveLength(2);
    change("del");
    await keep();
    expect(host.ip("route")).toBe(before);
  });

  it("give way to a local route for a whole network", async () => {
    await keep();
    host.ip("route add local 10.77.0.96/28 dev lo");
    await keep();
    expect(isDelivered()).toBe(true);
    host.ip("route del local 10.77.0.96/28 dev lo");
    await keep();
    await agent.call("send", address, neighbour);
  });

  it("keep the order of rules, and local delivery at every step", async () => {
    host.ip(`route add default via ${neighbour} table 9`);
    host.ip("rule add preference 0 not fwmark 5 lookup 9");
    host.ip("rule add preference 0 iif absent lookup local");
    const before = state();
    const delivery = host.ip(`route get ${own}`).replace(" table local", "");
    for (const addresses of [[address], []])
      expect(
        await agent.call("keepWatched", `ip route get ${own} | sed 's/ table local//'`, device, ...addresses),
      ).toEqual([delivery]);
    expect(state()).toEqual(before);
  });

  it("stay hidden when another program adds or moves the rule for the table local", async () => {
    await keep();
    for (const commands of [["add preference 0"], ["add preference 100", "del preference 0"]]) {
      for (const command of commands) host.ip(`rule ${command} lookup local`);
      expect(isDelivered()).toBe(true);
      await keep();
      expect(isDelivered()).toBe(false);
      expect(host.ip("rule").match(/lookup local/g)).toHaveLength(1);
    }
    await agent.call("keep", device);
    expect(host.ip("rule")).toMatch(/^100:\tfrom all lookup local\n/);
  });

  it("leave nothing behind when the last of two devices goes", async () => {
    const before = state();
    await keep();
    await agent.call("keep", "baton-copies", address, "2001:db8::1");
    expect(await agent.call("hasOnlyUsualRules")).toBe(true);
    await agent.call("keep", device);
    await agent.call("send", address, neighbour);
    expect(isDelivered()).toBe(false);
    await agent.call("keep", "baton-copies");
    expect(state()).toEqual(before);
    expect(host.ip("link show type bridge")).toBe("");
  });
});
