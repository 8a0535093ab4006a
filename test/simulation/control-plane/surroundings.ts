/** What the models of a run share, and the events that they report. */

import type { DesiredState } from "../../../src/cluster/rpc/codec/node-codec.ts";
import type { Lease } from "../../../src/coordinator/store/stored.ts";
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { DriverRequest } from "../../../src/core/remap/edges/driver-contract.ts";
import type { RemapRecord } from "../../../src/core/remap/record.ts";
import type { FakeNode } from "../../support/fake-node.ts";
import type { SimulatedClock } from "../../support/simulated-clock.ts";
import type { SimulatedCoordinator } from "../../support/simulated-coordinator.ts";
import type { Random } from "../random.ts";
import type { Layout } from "./layout.ts";
import type { Ledger } from "./ledger.ts";
import type { Network } from "./network.ts";

export type WorldEvent =
  /** The store has accepted a record of a remap. Its writer does not know that yet. */
  | { readonly kind: "record"; readonly record: RemapRecord; readonly before: RemapRecord | undefined }
  /** The store has got a lease of which it has no earlier write. */
  | { readonly kind: "lease"; readonly key: string; readonly lease: Lease }
  /** A coordinator sends a state. */
  | {
      readonly kind: "order";
      readonly from: SimulatedCoordinator;
      readonly node: FakeNode;
      readonly desired: DesiredState;
    }
  | {
      readonly kind: "applied";
      readonly node: FakeNode;
      readonly desired: DesiredState;
      readonly before: DesiredState | undefined;
    }
  /** A coordinator asks the provider for a move. */
  | { readonly kind: "call"; readonly host: string; readonly request: DriverRequest<"move"> }
  | { readonly kind: "flip"; readonly address: IpAddress; readonly to: IpAddress }
  /** A client has connected. */
  | { readonly kind: "opened" };

export interface Surroundings {
  readonly clock: SimulatedClock;
  readonly revoked: ReadonlySet<string>;
  readonly layout: Layout;
  readonly random: Random;
  readonly network: Network;
  readonly ledger: Ledger;
  readonly coordinators: ReadonlyMap<string, SimulatedCoordinator>;
  agentWith(own: IpAddress): { readonly name: string; readonly isReachable: boolean } | undefined;
  tell(event: WorldEvent): void;
}
