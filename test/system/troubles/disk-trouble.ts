/** What the troubles of disks share: real writes during the trouble, and the check that no confirmed one is lost. */
import { expect } from "vitest";
import { agentStateFile } from "../../../src/agent/config.ts";
import { desiredStateCodec } from "../../../src/cluster/rpc/codec/desired-state.ts";
import { readStateFile } from "../../../src/runtime/state-file.ts";
import { patiently } from "./site.ts";
import type { Row, Trouble } from "./trouble.ts";

export interface DiskTrouble extends Pick<Trouble, "name" | "roleInCi" | "begin" | "end" | "failsOver"> {
  /** The words for the error. */
  readonly error: string;
  /** The services of the host start while the trouble lasts. */
  readonly isAtBoot?: true;
  /** No write of NATS fails, so its log has no error. */
  readonly isUnseenByNats?: true;
}

const addedBefore = "10.77.0.110";
const addedMeanwhile = "10.77.0.111";
const often = { ...patiently, interval: 200 };

export function diskTrouble({ error, isAtBoot, isUnseenByNats, begin, ...rest }: DiskTrouble): Trouble {
  let earlierLogLength = 0;
  return {
    ...rest,
    async begin(row) {
      await add(row, addedBefore);
      earlierLogLength = natsLog(row).length;
      await begin(row);
    },
    cause: ({ host }) => new RegExp(`${host}: .*can't write to .*: ${error}`),
    async meanwhile(row) {
      if (row.role === "control host" && !isAtBoot && !isUnseenByNats)
        await expect.poll(() => natsLog(row).slice(earlierLogLength), often).toContain(error);
      const { stdout } = await row.site.cluster.run(row.host, ["doctor", "--json"]);
      const failed = { state: "failed", found: expect.stringContaining(error) };
      expect(JSON.parse(stdout)).toContainEqual(expect.objectContaining(failed));
      if (hasStore(row)) await add(row, addedMeanwhile);
    },
    async afterwards(row) {
      const confirmed = hasStore(row) ? [addedBefore, addedMeanwhile] : [addedBefore];
      await expect.poll(() => savedAddresses(row), often).toEqual(expect.arrayContaining(confirmed));
      // The leader refuses to remove an address that it does not know.
      for (const address of confirmed) await row.site.cluster.done(row.observer, ["addresses", "rm", address]);
      // The addresses must have come from the store, and not from the nodes' receipts.
      expect((await row.site.settled()).findings.map(({ id }) => id)).not.toContain("store-adopted");
    },
  };
}

function natsLog({ site, host }: Row): string {
  return site.cluster.log(host, "nats");
}

/** Whether the store accepts writes during the trouble. */
function hasStore({ host, observer }: Row): boolean {
  return host !== observer;
}

function instanceOf({ role, host, standby }: Row): string {
  return role === "control host" ? standby : host;
}

async function add(row: Row, address: string): Promise<void> {
  const args = ["addresses", "add", address, "--instance", instanceOf(row), "--edge", "lan"];
  await row.site.cluster.eventually(row.observer, args);
}

async function savedAddresses(row: Row): Promise<readonly string[]> {
  const stateDirectory = row.site.cluster.at(instanceOf(row), "state/agent");
  const saved = await readStateFile(agentStateFile({ stateDirectory }), desiredStateCodec("agent"));
  return saved.kind === "found" ? saved.value.state.addresses.map(({ address }) => address) : [];
}

/** Boots the host with the disk that `damage` leaves. A holder's standby takes over meanwhile. */
export async function bootWith({ site, host, role, standby }: Row, damage: () => Promise<void>): Promise<void> {
  await site.cluster.powerOff(host);
  await damage();
  if (role === "holder") await expect.poll(() => site.holders(), often).toContain(standby);
  await site.boot(host);
}
