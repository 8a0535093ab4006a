/** Checks a gateway's desired state before anything in the kernel changes. */

import type { BatonError } from "../../../core/api/error.ts";
import { familyOf, formatPrefix, type IpAddress, prefixContains } from "../../../core/flow/address.ts";
import { gatewayChange } from "../../../core/node/gateway-change.ts";
import type { GatewayState } from "../../../core/node/state.ts";
import type { NodeFault } from "../../../core/node/status.ts";
import { probeSourceFor } from "../packets/probe-source.ts";
import { checkProofRequest } from "../packets/proof.ts";
import { mappingsMax, retiringMax, translatedFamilies } from "./gateway-ruleset.ts";
import { translationChange } from "./gateway-translations.ts";

/** Maximum number of proofs in a state. */
export const proofsMax = 256;
const prefixesMax = 256;

export interface GatewayCheck {
  /** The state is contradictory or too large; nothing of it is applied. */
  readonly refusal?: BatonError;
  /** Entries that are skipped while the rest is applied. */
  readonly faults: readonly NodeFault[];
}

export function checkGatewayState(state: GatewayState): GatewayCheck {
  const refusal = overLimit(state) ?? contradiction(state);
  return refusal === undefined ? { faults: faultsOf(state) } : { refusal, faults: [] };
}

/** Number of entries that may differ for a state to be judged by its difference. */
const differencesMax = 200;

/** A state that has neither a refusal nor a fault, and what its private addresses are translated to. */
interface Sound {
  state: GatewayState;
  readonly publicOf: Map<IpAddress, IpAddress>;
}

/**
 * Judges states that follow each other. A state that differs little from the last sound one costs time in the length of
 * the difference.
 */
export class GatewayChecker {
  #sound: Sound | undefined;

  check(state: GatewayState): GatewayCheck {
    if (this.#sound !== undefined && staysSound(this.#sound, state)) return { faults: [] };
    const check = checkGatewayState(state);
    const isSound = check.refusal === undefined && check.faults.length === 0;
    const entries = isSound ? [...state.accepts, ...state.mappings] : [];
    const publicOf = new Map(entries.map((entry) => [entry.private, entry.address]));
    this.#sound = isSound ? { state, publicOf } : undefined;
    return check;
  }
}

/** False: the state must be judged as a whole, and `sound` is of no more use. */
function staysSound(sound: Sound, state: GatewayState): boolean {
  const { state: before, publicOf } = sound;
  if (overLimit(state) !== undefined || frameOf(state) !== frameOf(before)) return false;
  const { mappings, accepts, proofs } = gatewayChange(before, state);
  const set = [...mappings.set, ...accepts.set];
  if (set.length + mappings.gone.length + accepts.gone.length > differencesMax) return false;
  if (set.some((entry) => familyOf(entry.private) !== familyOf(entry.address))) return false;
  if (faultsOf({ ...state, mappings: mappings.set, accepts: accepts.set, proofs: proofs.set }).length > 0) return false;
  const replaced = new Set(mappings.gone.map(({ address }) => address));
  const mapped = new Set(mappings.set.map(({ address }) => address));
  const added = [...mapped].filter((address) => !replaced.has(address));
  const isTwice = (address: IpAddress): boolean => before.mappings.some((mapping) => mapping.address === address);
  if (mapped.size < mappings.set.length || added.some(isTwice)) return false;
  const { toPublic } = translationChange({ state: before, removed: new Set() }, { state, removed: new Set() });
  for (const own of toPublic.deleted) publicOf.delete(own);
  for (const [own, address] of toPublic.added) {
    if (publicOf.has(own)) return false;
    publicOf.set(own, address);
  }
  sound.state = state;
  return true;
}

function frameOf({ fabric, publicPrefixes, probeSource }: GatewayState): string {
  return [fabric.map(formatPrefix), publicPrefixes.map(formatPrefix), probeSource].join(";");
}

/** What a state says about the gateway's own network. */
export interface GatewaySurroundings {
  readonly publicDevice: string;
  readonly fabricDevice: string;
  /** Devices that forward only baton's packets, and so only those to the fabric. */
  readonly guardedDevices: readonly string[];
  addressesOf(device: string): readonly IpAddress[];
}

/**
 * Refuses a state that would stop all public traffic: the gateway's devices are swapped, or the fabric contains none of the
 * private addresses. The gateway then keeps its last rules.
 */
export function checkSurroundings(state: GatewayState, around: GatewaySurroundings): BatonError | undefined {
  const { publicDevice, fabricDevice, guardedDevices } = around;
  const inFabric = (address: IpAddress): boolean => state.fabric.some((prefix) => prefixContains(prefix, address));
  const [outer, inner] = [publicDevice, fabricDevice].map((device) => around.addressesOf(device).some(inFabric));
  const fabric = state.fabric.map(formatPrefix).join(", ");
  if (outer === true && inner === false)
    return invalid(
      `publicDevice and fabricDevice are swapped: ${publicDevice} has an address of the fabric ${fabric}, and ${fabricDevice} has none; exchange them in the gateway's configuration, and restart it`,
    );
  const [first] = state.mappings;
  if (guardedDevices.length === 0 || first === undefined || state.mappings.some((mapping) => inFabric(mapping.private)))
    return undefined;
  return invalid(
    `the fabric ${fabric} contains none of the private addresses (${first.private}), so nothing would be forwarded: correct fabric in the coordinators' configuration`,
  );
}

function overLimit(state: GatewayState): BatonError | undefined {
  const bounds = [
    ["mappings and accepts", state.mappings.length + state.accepts.length, mappingsMax],
    ["retiring accepts", state.accepts.filter(({ retiring }) => retiring).length, retiringMax],
    ["path tests", state.proofs.length, proofsMax],
    ["prefixes", state.fabric.length + state.publicPrefixes.length, prefixesMax],
  ] as const;
  const over = bounds.find(([, count, max]) => count > max);
  if (over === undefined) return undefined;
  return {
    code: "LIMIT_EXCEEDED",
    message: `the state has ${over[1]} ${over[0]}, but a gateway supports ${over[2]} at most`,
  };
}

function contradiction(state: GatewayState): BatonError | undefined {
  const seen = new Set<IpAddress>();
  const publicOf = new Map<IpAddress, IpAddress>();
  for (const { address } of state.mappings) {
    if (seen.has(address)) return invalid(`${address} is mapped twice`);
    seen.add(address);
  }
  for (const entry of [...state.mappings, ...state.accepts]) {
    const known = publicOf.get(entry.private);
    if (known !== undefined && known !== entry.address)
      return invalid(`${entry.private} would be translated to both ${known} and ${entry.address}`);
    if (familyOf(entry.private) !== familyOf(entry.address))
      return invalid(`${entry.address} and ${entry.private} belong to different address families`);
    publicOf.set(entry.private, entry.address);
  }
  const inside = [...state.fabric, ...state.publicPrefixes].find((prefix) => prefixContains(prefix, state.probeSource));
  if (inside !== undefined)
    return invalid(
      `the probe source ${state.probeSource} is within ${formatPrefix(inside)}; it must be an unused address outside`,
    );
  return undefined;
}

function faultsOf(state: GatewayState): readonly NodeFault[] {
  const faults: NodeFault[] = [];
  const families = translatedFamilies(state.publicPrefixes);
  for (const address of new Set([...state.mappings, ...state.accepts].map((entry) => entry.address))) {
    if (!families.includes(familyOf(address)))
      faults.push({
        code: "UNSUPPORTED",
        message: `${address}: publicPrefixes of the coordinators has no IPv6 prefix`,
        address,
      });
  }
  for (const request of state.proofs) {
    const fault =
      probeSourceFor(request.targetPrivate, state.probeSource) === undefined
        ? "probeSource of the coordinators must be an IPv4 address, which serves both families"
        : checkProofRequest(request);
    if (fault !== undefined)
      faults.push({ code: "UNSUPPORTED", message: `path test ${request.id}: ${fault}`, link: request.link });
  }
  return faults;
}

function invalid(message: string): BatonError {
  return { code: "INVALID_ARGUMENT", message };
}
