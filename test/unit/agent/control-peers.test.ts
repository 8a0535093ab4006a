import { expect, test } from "vitest";
import { ControlPeers } from "../../../src/agent/kernel/control-peers.ts";

test("the agent's peers are known by address at once, and by name after a look-up", async () => {
  const endpoints = [
    "10.77.0.41:7400",
    "nats://user:word@10.77.0.21:4222",
    "unix:/run/baton/coordinator",
    "localhost:7410",
  ];
  using peers = new ControlPeers(() => endpoints);
  expect(peers.addresses).toEqual(["10.77.0.21", "10.77.0.41"]);
  await peers.refresh();
  expect(peers.addresses).toEqual(expect.arrayContaining(["10.77.0.21", "10.77.0.41"]));
  expect(peers.addresses.some((address) => address === "127.0.0.1" || address === "::1")).toBe(true);
});
