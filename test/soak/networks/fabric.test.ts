/** `baton init` and `baton join` on hosts with /32 addresses and pods, and with a fabric that is too narrow. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { parse } from "yaml";
import { type Initialized, TypedCluster } from "../../system/secure/typed-cluster.ts";
import { shellAt } from "../../walkthrough/edge-page.ts";

it("finds the fabric, and widens it with the command that a refused join prints", { timeout: 600_000 }, async () => {
  await using cluster = await TypedCluster.create({
    name: "baton-t-fabric",
    controlHosts: 0,
    edge: "cloud",
    network: { hosts: "real" },
  });
  await shellAt(
    cluster,
    "vm-a",
    "ip link add pod up type veth peer name cilium_host; ip link set cilium_host up; ip address add 10.244.1.7/32 dev cilium_host",
  );
  expect(await cluster.done("vm-a", ["init", "--directory", cluster.at("trial")])).toMatchObject({
    fabric: ["10.77.0.0/24", "10.244.0.0/16"],
  });

  const [atA, atB] = [
    ["--directory", cluster.at("vm-a")],
    ["--directory", cluster.at("vm-b")],
  ];
  const first = await cluster.done<Initialized>("vm-a", [
    "init",
    "--agents",
    "vm-b",
    "--fabric",
    "10.77.0.8/30",
    ...atA,
  ]);
  cluster.start("vm-a", first);
  await cluster.eventually("vm-a", ["nodes"]);
  const join = [...(first.joins[0]?.command.split(" ").slice(1) ?? []), ...atB];
  expect(await cluster.run("vm-b", [...join, "--fabric", "10.9.0.0/16"])).toMatchObject({ code: 2 });
  const { stderr } = await cluster.run("vm-b", join);
  const advice = ["init", "--fabric", "10.77.0.8/30,10.77.0.12/32"];
  expect(stderr).toContain(advice.join(" "));

  await cluster.done("vm-a", [...advice, ...atA]);
  await cluster.restart("vm-a", "coordinator");
  const { command } = await cluster.eventually<{ command: string }>("vm-a", [
    "nodes",
    "add",
    "vm-b",
    "--role",
    "agent",
  ]);
  await cluster.join("vm-b", `${command} --fabric 10.77.0.0/24`);
  expect(parse(readFileSync(cluster.at("vm-b", "agent.yaml"), "utf8")).privateAddresses).toEqual(["10.77.0.12"]);
});
