import { expect, it } from "vitest";
import { findRemap } from "../../../services/cli/remap-name.ts";
import type { BatonClient } from "../../../src/cluster/rpc/client/baton-client.ts";
import type { Remap } from "../../../src/core/api/remap.ts";
import { freshRemap, ip } from "../cluster/rpc/remap-samples.ts";

const remap = (id: string, host: number, phase: Remap["phase"]): Remap => ({
  ...freshRemap,
  id,
  phase,
  address: ip(`10.0.1.${host}`),
});
const newest = [
  remap("rf-1", 1, "completed"),
  remap("re-2", 2, "completed"),
  remap("rd-2", 2, "completed"),
  remap("rc-3", 3, "draining"),
  remap("rc-4", 3, "draining"),
];
const open = [...newest.slice(3), remap("ra-1", 1, "draining")];
const coordinators: Pick<BatonClient, "listRemaps"> = {
  listRemaps: async ({ address, openOnly } = {}) =>
    (openOnly ? open : newest).filter((one) => address === undefined || one.address === address),
};

it.each([
  ["10.0.1.1", "change", "ra-1"],
  ["10.0.1.1/24", "read", "ra-1"],
  ["10.0.1.2", "read", "re-2"],
  [" RA", "change", "ra-1"],
] as const)("%j names, for a %s, the remap %s", async (name, purpose, id) => {
  expect(await findRemap(coordinators, name, purpose)).toMatchObject({ id });
});

it.each([
  ["10.0.1.2", "change", /has no open remap/],
  ["10.0.1.9", "read", /has no recent remap/],
  ["10.0.1.3", "change", /has 2 open remaps: rc-3 .* and rc-4/],
  ["rc", "read", /2 remaps begin with rc: rc-3 .* and rc-4/],
] as const)("%j is refused for a %s", async (name, purpose, message) => {
  await expect(findRemap(coordinators, name, purpose)).rejects.toThrow(message);
});

it.each(["", " ", "rmy8a5lpb-ba28f9595a"])("%j goes to the coordinator without a look at the lists", async (name) => {
  expect(await findRemap({ listRemaps: () => expect.unreachable() }, name, "change")).toBeUndefined();
});

it("an abort by address does not undo the remap that has brought the address back", async () => {
  const first = { ...remap("ra", 1, "completed"), source: "vm-a", target: "vm-b", generation: 2n };
  const back = { ...remap("rb", 1, "draining"), source: "vm-b", target: "vm-a", generation: 3n };
  const undone = { listRemaps: async () => [back, { ...first, returned: "a check failed" }] };
  await expect(findRemap(undone, "10.0.1.1", "abort")).rejects.toThrow(/already returned to vm-a/);
  expect(await findRemap(undone, "rb ", "abort")).toBe(back);
  expect(await findRemap(undone, "10.0.1.1", "change")).toBe(back);
  expect(await findRemap({ listRemaps: async () => [back, first] }, "10.0.1.1", "abort")).toBe(back);
});
