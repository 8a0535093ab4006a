import { expect, it } from "vitest";
import { readFence } from "../../../../src/host/kernel/nftables/fence-table.ts";
import type { Nftables } from "../../../../src/host/kernel/nftables/nftables.ts";

/** The kernel still names the table, and then refuses to list it. */
const refusing = (message: string) =>
  ({ hasTable: () => true, run: () => ({ ok: false, message }) }) as unknown as Nftables;

it("a fence that another program flushes during its reading is absent (D15)", () => {
  expect(readFence(refusing("Error: No such file or directory\nlist table inet baton_fence"))).toBeUndefined();
});

it("any other failure to read the fence is an error", () => {
  expect(() => readFence(refusing("Error: Operation not permitted"))).toThrow("Operation not permitted");
});
