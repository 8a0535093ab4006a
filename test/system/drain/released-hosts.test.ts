import { beforeAll, expect, it } from "vitest";
import { type Checkout, releases, unpackCheckout } from "../../support/checkout.ts";
import { hasVariants } from "../../support/variants.ts";
import { OperatedLab } from "../operated-lab.ts";
import { startReleased } from "../released-service.ts";

const theme = "released-drain";
let lab: OperatedLab;
let released: Checkout;

beforeAll(async () => {
  await using resources = new AsyncDisposableStack();
  released = resources.use(await unpackCheckout(releases["0.6.0"]));
  lab = resources.use(await OperatedLab.start(theme, { edge: "lan" }));
  const kept = resources.move();
  return () => kept.disposeAsync();
});

async function drainAndResume(): Promise<void> {
  const client = lab.fixture.client();
  const expectServedBy = async (host: string): Promise<void> => {
    const { group, servers } = await lab.open(client, 1);
    expect(servers).toEqual({ [host]: 1 });
    await client.close(group);
  };
  await client.visit(lab.address, 100);
  expect(await lab.baton("drain", "vm-a")).toEqual({ free: true, clients: [expect.objectContaining({ target: "vm-b" })] });
  await expectServedBy("vm-b");
  expect(await lab.baton("resume", "vm-a")).toMatchObject({ resumed: true });
  await expectServedBy("vm-a");
  const visits = await client.rest();
  expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  expect(new Set(visits.map(({ server }) => server))).toEqual(new Set(["vm-a", "vm-b"]));
}

it("an agent of version 0.6.0 is the target of a drain and the source of a resume (V14, V20, V30)", async () => {
  await startReleased(lab, released, "agent-vm-b");
  await drainAndResume();
});

if (hasVariants)
  it("a leader of version 0.6.0 carries out a drain and a resume (V14)", async () => {
    await startReleased(lab, released, "coordinator1");
    await drainAndResume();
  });
