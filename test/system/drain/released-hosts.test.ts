import { beforeAll, expect, it } from "vitest";
import { type Checkout, type Release, releases, unpackCheckout } from "../../support/checkout.ts";
import { inSoak } from "../../support/variants.ts";
import { OperatedLab } from "../operated-lab.ts";
import { startReleased } from "../released-service.ts";

const versions = [...inSoak("0.6.0" as const), "0.7.0" as const];
const theme = "released-drain";
let lab: OperatedLab;
const released = new Map<Release, Checkout>();

beforeAll(async () => {
  await using resources = new AsyncDisposableStack();
  for (const version of versions) released.set(version, resources.use(await unpackCheckout(releases[version])));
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
  expect(await lab.baton("drain", "vm-a")).toMatchObject({ free: true });
  await expectServedBy("vm-b");
  expect(await lab.baton("resume", "vm-a")).toMatchObject({ resumed: true });
  await expectServedBy("vm-a");
  const visits = await client.rest();
  expect(visits.filter(({ failure }) => failure !== undefined)).toEqual([]);
  expect(new Set(visits.map(({ server }) => server))).toEqual(new Set(["vm-a", "vm-b"]));
}

it.each(versions)(
  "an agent of version %s is the target of a drain and the source of a resume (V14, V20, V30)",
  async (version) => {
    await startReleased(lab, released.get(version) as Checkout, "agent-vm-b");
    await drainAndResume();
  },
);

it.each(versions)("a leader of version %s carries out a drain and a resume (V14)", async (version) => {
  await startReleased(lab, released.get(version) as Checkout, "coordinator1");
  await drainAndResume();
});
