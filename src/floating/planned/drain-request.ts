/** The file in which a command tells the agent that this host wants to drain. */
import { randomInt, randomUUID } from "node:crypto";
import { uptime } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import type { IpAddress } from "../../core/flow/address.ts";
import { requestIdsMax } from "../../host/dataplane/floating/reports.ts";
import { systemBootId } from "../../host/kernel/network-identity.ts";
import { writeBootFile } from "../../runtime/boot-file.ts";
import { addressField } from "../../runtime/config-fields.ts";
import { onFileChange } from "../../runtime/file-mirror.ts";
import { readRecord } from "./record.ts";

export const servicesMax = 1_024;
/** A question about this TCP port asks for keepalived's priorities. Version 0.4.0 answers that it does not listen there. */
export const prioritiesPort = 0;

export const serviceSchema = z.object({
  address: addressField,
  protocol: z.enum(["tcp", "udp"]),
  port: z.int(),
  /** A DNAT rule publishes this UDP port. Version 0.4.0 does not know such rules. */
  isPublishedUdp: z.boolean().optional(),
});
const drainRequestSchema = z.object({
  /** `returning`: the drain request is withdrawn, and the addresses may come back. */
  phase: z.enum(["leaving", "returning"]),
  /** When the phase began. */
  since: z.string(),
  /** When the phase began, as the time since the boot, which a change of the clock does not affect. */
  sinceUptimeMs: z.number().optional(),
  boot: z.string(),
  outlastsBoot: z.boolean().optional(),
  /** The request's id. It tells the answers to this request from the answers to an earlier one. */
  ticket: z.int().min(0).lt(requestIdsMax),
  /** The addresses that this host held before the drain. */
  held: z.array(addressField),
  /** The agent asks whether the peers listen at these ports. */
  services: z.array(serviceSchema),
  /** The agent runs its drainHook, once for this id. A repeated drain keeps the id. */
  hookOrder: z.string().optional(),
});

export type Service = Readonly<z.infer<typeof serviceSchema>>;
export type DrainRequest = Readonly<z.infer<typeof drainRequestSchema>>;

type Stamp = Pick<DrainRequest, "boot" | "since" | "sinceUptimeMs">;

export function stampOfNow(): Stamp & { readonly sinceUptimeMs: number } {
  return { boot: systemBootId(), since: new Date().toISOString(), sinceUptimeMs: uptime() * 1_000 };
}

/** How long the drain request has been in its phase. */
export function ageMsOf({ boot, since, sinceUptimeMs }: Stamp): number {
  if (sinceUptimeMs === undefined || boot !== systemBootId()) return Date.now() - Date.parse(since);
  return uptime() * 1_000 - sinceUptimeMs;
}

export class DrainRequestFile {
  readonly path: string;

  constructor({ stateDirectory }: { readonly stateDirectory: string }) {
    this.path = join(stateDirectory, "floating-wish.json");
  }

  /** A reboot withdraws the drain request, except after {@link keepAcrossBoots}. */
  read(): DrainRequest | undefined {
    const drainRequest = readRecord(this.path, drainRequestSchema);
    if (drainRequest?.phase !== "leaving" || drainRequest.outlastsBoot || drainRequest.boot === systemBootId())
      return drainRequest;
    return {
      ...drainRequest,
      phase: "returning",
      services: [],
      boot: systemBootId(),
      sinceUptimeMs: 0,
      since: new Date(Date.now() - uptime() * 1_000).toISOString(),
    };
  }

  /** Calls `onChange` in the agent, soon after a command has written the file. */
  watch(onChange: () => void): Disposable {
    return onFileChange(this.path, onChange);
  }

  /** @throws RangeError for more than {@link servicesMax} services */
  announce({
    held,
    services,
  }: {
    readonly held: readonly IpAddress[];
    readonly services: readonly Service[];
  }): DrainRequest {
    if (services.length > servicesMax) throw new RangeError(`baton can ask a peer about at most ${servicesMax} ports`);
    const earlier = this.read();
    return this.#write({
      phase: "leaving",
      ticket: earlier === undefined ? randomInt(requestIdsMax) : (earlier.ticket + 1) % requestIdsMax,
      held: [...new Set([...(earlier?.phase === "leaving" ? earlier.held : []), ...held])],
      services: [...services],
      ...(earlier?.phase === "leaving" && earlier.outlastsBoot && { outlastsBoot: true }),
      ...(earlier?.phase === "leaving" && earlier.hookOrder !== undefined && { hookOrder: earlier.hookOrder }),
    });
  }

  /** Makes the drain request outlast a reboot, for a host that stays drained. */
  keepAcrossBoots(): void {
    const drainRequest = this.read();
    if (drainRequest?.phase === "leaving") this.#write({ ...drainRequest, outlastsBoot: true });
  }

  /** Stops the agent's questions about ports, except those that stay `open`. Call it when the peers have answered. */
  endQuestions(open: readonly Service[] = []): void {
    const drainRequest = this.read();
    if (drainRequest?.phase === "leaving") this.#write({ ...drainRequest, services: [...open] });
  }

  orderHook(): void {
    const drainRequest = this.read();
    if (drainRequest?.phase === "leaving" && drainRequest.hookOrder === undefined)
      this.#write({ ...drainRequest, hookOrder: randomUUID() });
  }

  /** @param claimed further addresses for whose return the hosts stay prepared */
  withdraw(claimed: readonly IpAddress[] = []): void {
    const drainRequest = this.read();
    if (drainRequest?.phase !== "leaving") return;
    const held = [...new Set([...drainRequest.held, ...claimed])];
    this.#write({ ...drainRequest, phase: "returning", held, services: [] });
  }

  #write(fields: Omit<DrainRequest, "since" | "boot">): DrainRequest {
    const drainRequest = { ...fields, ...stampOfNow() };
    writeBootFile(this.path, `${JSON.stringify(drainRequest)}\n`);
    return drainRequest;
  }
}
