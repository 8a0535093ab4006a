/**
 * An *edge* is whatever brings the packets of an address to an instance. The phases of a remap are the same for every
 * edge, and ask it through this interface. An edge is pure. Its implementations are in the folder `edges`.
 */
import type { BatonError } from "../api/error.ts";
import type { IpAddress, Prefix } from "../flow/address.ts";
import type { GatewayTables } from "../node/gateway-change.ts";
import type { AgentAddress, Link, ProofRequest } from "../node/state.ts";
import type { AddressRemaps } from "./address-remaps.ts";
import type { Proposal } from "./proposal.ts";
import type { RemapRecord, RemapState, Wait } from "./record.ts";
import type { Effect } from "./transition.ts";
import type { View } from "./waits.ts";
import type { NodeFacts, World } from "./world.ts";

export interface Edge {
  /**
   * The instance to which the edge delivers after the flip: the `target`, or the `same` one as before. In the second case
   * that instance makes the flip.
   */
  readonly entry: "target" | "same";
  /**
   * Whether the leader stores stage `return`, which follows the flip, before it sends that stage's orders to the agents.
   * False for gateways: that saves a write, but a new leader must send the agents nothing until the gateways have confirmed
   * the flip again. True on a LAN: the target's agent makes the flip, so a new leader can't withhold its orders.
   */
  readonly storesReturn: boolean;
  /**
   * Whether the target drops the SYNs that it sends from its private address before the flip (invariant D10). True for
   * gateways, which would deliver the answers to the source. False on a LAN, where nothing translates that address.
   */
  readonly holdsOpens: boolean;
  /**
   * Whether the drain may begin before step `retire` has ended. The edge must then keep that step's orders while the record
   * has `sourceRetiring`. True for gateways: they stop translating the source's replies, and no client waits for that.
   * False on a LAN, where that step waits for nothing at the edge.
   */
  readonly retiresInDrain: boolean;
  /**
   * Whether the channel kind `auto` chooses a tunnel without trying a direct channel. True in a cloud network that checks
   * source addresses, because it would drop a client's packet that an instance forwards. False for gateways.
   */
  readonly needsTunnel: boolean;
  /** Why this edge can't carry out the request. */
  refusals(proposal: Proposal): BatonError[];
  /** Consequences that the operator should know, but that are no reason to refuse. */
  remarks(proposal: Proposal): string[];
  /** Size of the largest packet that the edge delivers. Bytes, IP header included; infinite if it sets no limit. */
  clientMtu(world: World, fabric: readonly Prefix[]): number;
  /** The edge's own nodes. Their faults count as those of the remap. */
  nodes(world: World): readonly NodeFacts<unknown>[];
  /**
   * The nodes that prove each channel before the flip. An edge that sends no proofs names an agent. If it names nobody,
   * the remap flips without a proof, and its report says so.
   */
  proofSenders(world: World, record: RemapRecord): readonly NodeFacts<unknown>[];
  /** What the address adds to the desired states of the edge's nodes. */
  orders(remaps: AddressRemaps): EdgeOrders;
  /** Adapts what the address adds to the desired state of an agent. */
  atAgent(name: string, remaps: AddressRemaps, orders: AgentOrders): AgentOrders;
  /** What each step waits for at the edge. */
  readonly waits: Readonly<Record<EdgeStep, (state: RemapState, view: View) => Wait[]>>;
  /** Called from the moment that stage `flip` is stored, after every change, until it returns no wait or a refusal. */
  flip(state: RemapState, view: View): Flip;
}

export interface EdgeOrders {
  readonly gateways: GatewayTables;
}

export interface AgentOrders {
  readonly address: AgentAddress | undefined;
  readonly links: readonly Link[];
  readonly discards: readonly IpAddress[];
  readonly proofs: readonly ProofRequest[];
}

/**
 * - `prepare`: the edge can take orders
 * - `arm`: it accepts replies from the new entry
 * - `retire`: after the switch, it no longer accepts replies from the previous entry
 * - `drained`: it no longer accepts replies from a source with direct return whose drain is complete
 * - `finalize`: the same for a source that was lost or released before that
 * - `abort`: it no longer accepts replies from the target
 */
export type EdgeStep = "prepare" | "arm" | "retire" | "drained" | "finalize" | "abort";

/** `noted` is stored with the result. */
export type Flip = FlipProgress & { readonly noted?: Pick<RemapRecord, "callsAnswered"> };

type FlipProgress =
  /** The flip is complete when no wait is left. It may take any time. `effects` ask an edge outside the cluster to flip. */
  | { readonly waits: readonly Wait[]; readonly effects?: readonly Effect[] }
  /** The edge has changed nothing and will change nothing, so the remap aborts. A timeout does not count as a refusal. */
  | { readonly refusal: BatonError };
