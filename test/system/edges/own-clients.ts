/** A remap while programs on the source and on the target are clients of the address. */
import { expect } from "vitest";
import { counted } from "../kernel-state.ts";
import type { LabFixture } from "../lab-fixture.ts";

const patiently = { timeout: 60_000 };

/** The bytes of answers that the host has counted at its first hook, but not at its last. They would show as a stall. */
async function lostBytes(fixture: LabFixture, host: string): Promise<number> {
  // The first counter is read first, so that it has no packet that the second one has yet to count.
  const bytes = async (kind: string): Promise<number> => (await counted(fixture, host, kind, ["inet"])).bytes;
  return (await bytes("returned")) - (await bytes("passed_back"));
}

/** Each connection counts once, no answer counts as lost, and a cut resets all connections. */
export async function expectOwnClientsCounted(fixture: LabFixture, source: string, target: string): Promise<void> {
  const echo = { kind: "echo", to: fixture.publicAddress, count: 5 } as const;
  const clients = [source, target].map((host) => fixture.client(host));
  for (const client of clients) await client.open({ ...echo, group: "old" });
  const { id } = await fixture.remap(target, "draining", "--linger", "200ms");
  for (const client of clients) {
    expect(await client.ping("old")).toMatchObject([{ states: { open: 5 }, servers: { [source]: 5 } }]);
    expect(await client.open({ ...echo, group: "new" })).toMatchObject([{ servers: { [target]: 5 } }]);
  }
  await expect.poll(() => fixture.show(id), patiently).toMatchObject({ flows: { atSwitch: 10 } });
  for (const host of [source, target])
    await expect.poll(() => lostBytes(fixture, host), patiently).toBeLessThanOrEqual(0);
  await fixture.baton("remaps", "cut", id);
  for (const client of clients)
    await expect
      .poll(async () => (await client.report({ group: "old" })).kinds, patiently)
      .toMatchObject([{ states: { failed: 5 } }]);
}
