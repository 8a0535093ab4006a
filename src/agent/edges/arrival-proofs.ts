/**
 * Proves the clients' way before a flip, if they arrive at another device than that of the private address. A second, small
 * proof arrives at that device, and its answer is routed like a reply to a client. So both meet the sysctls and the firewall
 * rules of that device.
 */

import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import { entryWith } from "../../core/node/entries.ts";
import type { AgentState, Link, LinkId, ProofRequest } from "../../core/node/state.ts";
import { proofDevice } from "../../host/dataplane/agent/on-host-routing.ts";
import { hasStrictFilter } from "../../host/dataplane/agent/reverse-paths.ts";
import { probeSourceFor } from "../../host/dataplane/packets/probe-source.ts";
import { arrivalProofPort } from "../../host/dataplane/packets/proof.ts";
import { findDevice, type NetworkDevice } from "../../host/kernel/devices/device.ts";
import { ensureRedirect, redirectMtu } from "../../host/kernel/devices/redirect.ts";
import { KernelError } from "../../host/kernel/kernel-error.ts";
import { pathTowards } from "../../host/kernel/routing/route.ts";
import { openRouteSocket, parseLinkAddress } from "../../host/kernel/routing/rtnetlink.ts";
import type { FrameSocket } from "../../host/kernel/sockets/frame-socket.ts";
import type { RawSendOutcome } from "../../host/kernel/sockets/raw-socket.ts";
import { readSysctl } from "../../host/kernel/sysctl.ts";
import { Prover } from "../../host/proof/prover.ts";
import type { Clock } from "../../runtime/clock.ts";
import type { Logger } from "../../runtime/log.ts";

export interface ArrivalProofsParts {
  readonly instance: string;
  readonly socket: Pick<FrameSocket, "send">;
  readonly devices: () => readonly NetworkDevice[];
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

const etherTypes = { 4: 0x0800, 6: 0x86dd } as const;

export class ArrivalProofs implements Disposable {
  readonly prover: Prover;
  readonly #parts: ArrivalProofsParts;
  readonly #routes = openRouteSocket();
  /** The proofs that this host can send, each with the clients' device. */
  readonly #wanted = new Map<LinkId, { readonly request: ProofRequest; readonly device: NetworkDevice }>();
  #redirect: { readonly from: number; readonly to: number } | undefined;

  constructor(parts: ArrivalProofsParts) {
    this.#parts = parts;
    this.prover = new Prover({
      sender: parts.instance,
      sourcePort: arrivalProofPort,
      send: (packet, destination, link) => this.#send(packet, destination, link),
      nowMs: () => parts.clock.monotonicMs(),
    });
  }

  sync({ proofs = [], links, probeSource }: AgentState): void {
    this.#wanted.clear();
    for (const proof of proofs.filter(({ repeat }) => !repeat)) {
      const link = entryWith(links, "id", proof.link);
      const device = link && this.#clientDevice(link, probeSource);
      if (link === undefined || device === undefined) continue;
      const ends = { targetPrivate: link.localPrivate, answerPrivate: link.localPrivate };
      this.#wanted.set(link.id, { request: { ...proof, ...ends, mtu: Math.min(proof.mtu, redirectMtu) }, device });
    }
    this.prover.want({ proofs: [...this.#wanted.values()].map(({ request }) => request), probeSource });
  }

  /** The ids of the proofs that have not returned yet. */
  awaited(): ReadonlySet<string> {
    const returned = new Set(this.prover.reports().map(({ id }) => id));
    return new Set([...this.#wanted.values()].map(({ request }) => request.id).filter((id) => !returned.has(id)));
  }

  [Symbol.dispose](): void {
    this.#routes[Symbol.dispose]();
  }

  /** Another host still has the address, so the route to it leads to the clients' network. */
  #clientDevice({ localPrivate, hostAddress }: Link, probeSource: IpAddress): NetworkDevice | undefined {
    const source = probeSourceFor(localPrivate, probeSource);
    if (hostAddress === undefined || source === undefined) return undefined;
    const index = pathTowards(this.#routes, localPrivate)?.device;
    const device = this.#parts.devices().find((each) => each.index === index && each.name !== "lo");
    if (device === undefined || device.addresses.some(({ address }) => address === hostAddress)) return undefined;
    // Such a filter drops the proof for its source address, although it accepts the clients.
    const isFiltered = familyOf(source) === 4 && hasStrictFilter(device.name, readSysctl);
    return isFiltered && pathTowards(this.#routes, source)?.device !== index ? undefined : device;
  }

  #send(payload: Uint8Array, address: IpAddress, link: LinkId): RawSendOutcome {
    const device = this.#wanted.get(link)?.device;
    if (device === undefined) return { ok: true };
    try {
      const destination = parseLinkAddress(device.linkAddress || "00:00:00:00:00:00");
      const frame = { etherType: etherTypes[familyOf(address)], destination, payload };
      const errno = this.#parts.socket.send(frame, this.#redirectTo(device.index));
      return errno === undefined ? { ok: true } : { ok: false, errno };
    } catch (error) {
      if (!(error instanceof KernelError)) throw error;
      this.#wanted.delete(link);
      this.#parts.log.warn(
        { error, address, device: device.name },
        "the path test leaves out the clients' interface: it needs the modules sch_ingress, cls_u32 and act_mirred",
      );
      return { ok: true };
    }
  }

  /** Returns the index of the device to send on. It is removed with the host's last channel. */
  #redirectTo(to: number): number {
    if (this.#redirect?.to !== to || findDevice(this.#routes, proofDevice)?.index !== this.#redirect.from) {
      this.#redirect = undefined;
      this.#redirect = { from: ensureRedirect(this.#routes, proofDevice, to).index, to };
    }
    return this.#redirect.from;
  }
}
