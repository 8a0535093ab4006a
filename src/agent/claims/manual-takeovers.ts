/** Carries out the requests of `baton addresses take`. */

import { logCommand } from "../../core/api/log-command.ts";
import type { Claims } from "../../core/failover/claims.ts";
import { familyOf, type IpAddress } from "../../core/flow/address.ts";
import type { AgentState } from "../../core/node/state.ts";
import type { NetworkDevice } from "../../host/kernel/devices/device.ts";
import { defaultHops } from "../../host/kernel/routing/default-route.ts";
import type { Clock } from "../../runtime/clock.ts";
import { neighbourOf } from "./segments.ts";
import { type TakeRequest, TakeRequests } from "./take-requests.ts";

export interface ManualTakeoversParts {
  readonly config: { readonly stateDirectory: string; readonly privateAddresses: readonly IpAddress[] };
  readonly devices: () => readonly NetworkDevice[];
  readonly clock: Pick<Clock, "nowMs">;
}

/** Rounds after which a host that could not ask gives up. */
const roundsMax = 16;

export class ManualTakeovers {
  readonly #parts: ManualTakeoversParts;
  readonly #requests: TakeRequests;
  /** The rounds that each open request has lasted. */
  readonly #open = new Map<IpAddress, number>();

  constructor(parts: ManualTakeoversParts) {
    this.#parts = parts;
    this.#requests = new TakeRequests(parts.config.stateDirectory);
  }

  /** Call it before each round, with the state that the kernel has. Returns the addresses that the operator has got. */
  advance(claims: Claims, state: AgentState): IpAddress[] {
    const taken: IpAddress[] = [];
    for (const [address, rounds] of this.#open) {
      const rival = claims.claimTo(address)?.report.rival;
      const has = state.addresses.some((entry) => entry.address === address && entry.onHost?.announce !== undefined);
      this.#open.set(address, rounds + 1);
      if (!has && rival === undefined && rounds < roundsMax) continue;
      const refusal =
        rival === undefined
          ? `this host could not take ${address}: check its cable, and read its agent's log with  ${logCommand("agent")}`
          : `the host ${rival} answers for ${address}: move the address with baton remap, or add --force`;
      this.#open.delete(address);
      claims.cancel(address);
      if (has) taken.push(address);
      this.#requests.answer(address, has ? "" : refusal);
    }
    for (const request of this.#requests.collect(this.#parts.clock.nowMs())) {
      const refusal = this.#begin(request, claims);
      if (refusal === undefined) this.#open.set(request.address, 0);
      else this.#requests.answer(request.address, refusal);
    }
    return taken;
  }

  #begin({ address, isForced }: TakeRequest, claims: Claims): string | undefined {
    if (claims.isRevoked) return "this host is revoked, so it takes no address: let it join again first";
    if (claims.confirm(address)) return undefined;
    const { config, devices } = this.#parts;
    if (config.privateAddresses.includes(address)) return `${address} is a private address of this host`;
    const known = claims.claimTo(address)?.place.hostAddress;
    if (known === undefined && defaultHops().includes(address)) return `${address} is the router of this host`;
    const isNear = devices().some((device) => device.name !== "lo" && neighbourOf(address, device) !== undefined);
    const hostAddress = known ?? config.privateAddresses.find((own) => isNear && familyOf(own) === familyOf(address));
    if (hostAddress === undefined) return `${address} is on no LAN of this host: check the address`;
    claims.takeByHand({ address, hostAddress }, isForced);
    return undefined;
  }
}
