/** Trackers, coordinators and NATS servers may be outside `fabric`, although a target opens nothing there while it arms. */
import { expect, test } from "vitest";
import { LabFixture, publicAddress as to } from "../../system/lab-fixture.ts";

/** The gateway, and the first address of each instance. */
const fabric = "10.77.0.0/28";

test("a target that arms still connects to a tracker outside the fabric (D10)", async () => {
  await using fixture = await LabFixture.start("outside", {}, { BATON_FABRIC: fabric });
  // The target then takes the address from which its agent connects.
  expect(await fixture.baton("addresses", "rm", "203.0.113.11")).toMatchObject({ code: 0 });
  const client = fixture.client();
  await client.open({ group: "old", kind: "echo", to, count: 5 });

  expect(await fixture.remap("vm-b", "draining")).toMatchObject({ targetPrivate: "10.77.0.12" });

  expect(await fixture.exec("vm-b", "nft", "list", "table", "inet", "baton")).toContain(`ip saddr != ${fabric}`);
  expect(await client.ping("old")).toMatchObject([{ states: { open: 5 }, servers: { "vm-a": 5 } }]);
});
