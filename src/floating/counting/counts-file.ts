/** The file in which the agent of a busy host tells the commands its last counts. */
import { join } from "node:path";
import { z } from "zod";
import type { FlowGroups } from "../../core/api/drain.ts";
import type { IpAddress } from "../../core/flow/address.ts";
import type { FloatingAddress } from "../../host/dataplane/floating/layout.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { LiveFile } from "../live-file.ts";
import type { Roles } from "../roles.ts";
import { manyConnections } from "../schedule.ts";

type Directory = { readonly stateDirectory: string };

export interface Count {
  readonly tcp: number;
  /** How many of the TCP connections have a socket at the floating address. The others are translated. */
  readonly sockets: number;
  readonly udp: number;
  readonly groups: FlowGroups;
}

export type Counts = ReadonlyMap<IpAddress, Count>;

export const sumOf = (counts: Counts): number => [...counts.values()].reduce((sum, { tcp, udp }) => sum + tcp + udp, 0);
export const countsPath = ({ stateDirectory }: Directory): string => join(stateDirectory, "floating-counts.json");

const intervalMs = 1_000;
const none: Count = { tcp: 0, sockets: 0, udp: 0, groups: { ports: [], networks: [], ages: [] } };
const groupsSchema = z.array(z.object({ name: z.string(), flows: z.int() }));
const countSchema = z.object({
  tcp: z.int(),
  sockets: z.int(),
  udp: z.int(),
  groups: z.object({ ports: groupsSchema, networks: groupsSchema, ages: groupsSchema }),
});
const fileSchema = z.object({
  counts: z.array(z.tuple([addressField, countSchema])),
});

export class CountsFile implements Disposable {
  readonly #file: LiveFile<{ counts: (readonly [IpAddress, Count])[] }>;
  #dueMs = 0;

  constructor(directory: Directory) {
    this.#file = new LiveFile(countsPath(directory), fileSchema);
  }

  /**
   * Empty if no agent runs. The result lacks the addresses that the agent does not count, such as one for which clients send to this
   * host.
   */
  read(): Counts {
    return new Map(this.#file.read()?.counts);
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

  #save(all: Counts): void {
    const counts = () =>
      Array.from(all, ([address, { tcp, sockets, udp, groups }]) => [address, { tcp, sockets, udp, groups }] as const);
    this.#file.write(sumOf(all) >= manyConnections ? { counts: counts() } : undefined);
  }
}
