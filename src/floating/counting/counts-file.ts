/** The file in which the agent of a busy host tells the commands its last counts. */
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { FlowGroups } from "../../core/api/drain.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { networkIdentity, systemBootId } from "../../host/kernel/network-identity.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { lookTime } from "../history/history-file.ts";
import type { Roles } from "../roles.ts";
import { manyConnections } from "../schedule.ts";

type Directory = { readonly stateDirectory: string };

export interface Count {
  readonly tcp: number;
  /** How many of the TCP connections have a socket at the floating address. The others are translated. */
  readonly sockets: number;
  readonly udp: number;
  readonly groups: FlowGroups;
  /** As in a tally. The file does not have it. */
  readonly attended?: ReadonlyMap<number, number>;
}

export type Counts = ReadonlyMap<IpAddress, Count>;

export const sumOf = (counts: Counts): number => [...counts.values()].reduce((sum, { tcp, udp }) => sum + tcp + udp, 0);
export const countsPath = ({ stateDirectory }: Directory): string => join(stateDirectory, "floating-counts.json");

const intervalMs = 1_000;
/** An older file is that of an agent that was killed or stopped. */
const validMs = 5_000;
const none: Count = { tcp: 0, sockets: 0, udp: 0, groups: { ports: [], networks: [], ages: [] } };
const groupsSchema = z.array(z.object({ name: z.string(), flows: z.int() }));
const countSchema = z.object({
  tcp: z.int(),
  sockets: z.int(),
  udp: z.int(),
  groups: z.object({ ports: groupsSchema, networks: groupsSchema, ages: groupsSchema }),
});
const fileSchema = z.object({
  boot: z.string(),
  uptimeMs: z.number(),
  counts: z.array(z.tuple([addressField, countSchema])),
});

export class CountsFile implements Disposable {
  readonly #path: string;
  readonly #boot = networkIdentity(systemBootId());
  #isWritten = false;
  #dueMs = 0;

  constructor(directory: Directory) {
    this.#path = countsPath(directory);
  }

  /**
   * Empty if no agent runs. The result lacks the addresses that the agent does not count, such as one for which clients send to this
   * host.
   */
  read(): Counts {
    try {
      const { boot, uptimeMs, counts } = fileSchema.parse(JSON.parse(readFileSync(this.#path, "utf8")));
      return new Map(boot === this.#boot && Math.abs(lookTime().uptimeMs - uptimeMs) < validMs ? counts : []);
    } catch {
      return new Map();
    }
  }

  /** Goes by the time and not by the agent's ticks, which take longer on a saturated host. */
  publish(addresses: readonly FloatingAddress[], roles: Pick<Roles, "of" | "tally">, nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + intervalMs;
    const counts = new Map<IpAddress, Count>();
    for (const { address } of addresses) {
      const count = roles.tally(address) ?? (roles.of(address) === "idle" ? none : undefined);
      if (count !== undefined) counts.set(address, count);
    }
    this.#save(counts);
  }

  [Symbol.dispose](): void {
    this.#save(new Map());
  }

  /** Writes the file without fsync, because fsync may block for seconds. */
  #save(all: Counts): void {
    const isBusy = sumOf(all) >= manyConnections;
    try {
      if (isBusy) {
        const counts = Array.from(all, ([address, { tcp, sockets, udp, groups }]) => [
          address,
          { tcp, sockets, udp, groups },
        ]);
        const text = JSON.stringify({ boot: this.#boot, uptimeMs: lookTime().uptimeMs, counts });
        writeFileSync(`${this.#path}.new`, text, { mode: 0o600 });
        renameSync(`${this.#path}.new`, this.#path);
      } else if (this.#isWritten) rmSync(this.#path, { force: true });
      this.#isWritten = isBusy;
    } catch {
      // On a full disk the file expires, and the commands count for themselves.
    }
  }
}
