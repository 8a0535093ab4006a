/** More remaps than the store keeps, requested by the hundreds, on real coordinators with simulated nodes. */
import { expect, test } from "vitest";
import { endedRemapsMax } from "../../../src/coordinator/store/stored-steps.ts";
import { waitFor } from "../../../src/runtime/retry.ts";
import { ScaleCluster } from "../../bench/scale/cluster.ts";
import { addressAt, agentName } from "../../bench/scale/simulated-node.ts";

const timeout = 500_000;
const [agents, atOnce, remaps] = [100, 300, 1_200];
/** The records of the newest requests stay for the audit. */
const requestsKept = 100;

test("300 remaps at once are all accepted, leave one key each, and stay in the history (R17)", {
  timeout,
}, async () => {
  const signal = AbortSignal.timeout(timeout);
  const size = { agents, addresses: remaps, coordinators: 1, nats: 1, gateways: 2, spare: 4 };
  await using cluster = await ScaleCluster.open(size, signal);
  cluster.startCoordinators();
  await cluster.startNodes();
  const { calls } = cluster;
  const move = async (index: number): Promise<string> => {
    const request = { address: addressAt(index, "public"), target: agentName((index + 1) % agents) };
    const { id } = await calls.createRemap({ ...request, policy: { lingerMs: 0 } });
    expect(await calls.waitForRemap(id)).toMatchObject({ outcome: "completed" });
    return id;
  };
  const ids: string[] = [];
  while (ids.length < remaps)
    ids.push(...(await Promise.all(Array.from({ length: atOnce }, (_, at) => move(ids.length + at)))));

  const { streams } = await (await cluster.bus.connection(signal)).jetstreamManager();
  const isTidy = async (): Promise<boolean> => {
    const { state } = await streams.info("KV_baton", { subjects_filter: "$KV.baton.remap.>" });
    return Object.keys(state.subjects ?? {}).length === endedRemapsMax + requestsKept;
  };
  await waitFor(isTidy, { signal, timeoutMs: 120_000, what: "old keys and their markers to go", intervalMs: 1_000 });
  expect((await calls.listRemaps({ limit: 2 * remaps })).map(({ id }) => id).sort()).toEqual(ids.sort());
});
