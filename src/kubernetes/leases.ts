/**
 * The Leases of an installation. Each agent lists its claims in one. The chart's own Lease owns those, and says that baton is
 * installed. A Lease says nothing about liveness, because a node keeps its connections without its agent and without the API.
 */
import type { ClaimingNode } from "../balanced/claimants.ts";
import { familyOf, type IpAddress, parseIpAddress } from "../core/flow/address.ts";
import { nodesMax } from "../host/dataplane/balanced/layout.ts";
import type { Api, ApiObject, Collection } from "./api.ts";
import type { Settings } from "./config.ts";

const installationLabel = "baton/installation";
export const uninstallingAnnotation = "baton/uninstalling";
const kind = { apiVersion: "coordination.k8s.io/v1", kind: "Lease" } as const;
/** An agent renews its Lease once a day. That serves only to ignore the Leases of deleted nodes. */
export const renewalMs = 86_400_000;
const missedRenewalsMax = 3;
const states = ["active", "unsupported", "removed"] as const;

export interface LeaseObject extends ApiObject {
  readonly spec?: { readonly holderIdentity?: string; readonly renewTime?: string };
}

export interface NodeReport {
  readonly state: (typeof states)[number];
  readonly addresses: readonly IpAddress[];
  readonly claims: readonly IpAddress[];
  /** The boot id of the node's kernel. A report from an earlier boot says nothing about the present rules. */
  readonly bootId: string;
}

export interface NodeLease extends NodeReport, ClaimingNode {
  readonly node: string;
  readonly renewedMs: number;
}

export type Lease = NodeLease | { readonly uid: string; readonly isUninstalling: boolean };

export interface Installation {
  /** The uid of the chart's Lease. */
  readonly uid: string | undefined;
  readonly isInstalled: boolean;
  /** The newest comes first. */
  readonly nodes: readonly NodeLease[];
  readonly expired: readonly NodeLease[];
}

type LeaseScope = Pick<Settings, "namespace" | "installation">;

export const leasesPath = ({ namespace }: LeaseScope): string =>
  `/apis/${kind.apiVersion}/namespaces/${namespace}/leases`;

/** Prefers IPv4, because only there can the tunnel send packets of full size, as fragments. */
export const tunnelEndOf = (addresses: readonly IpAddress[]): IpAddress | undefined =>
  addresses.find((address) => familyOf(address) === 4) ?? addresses[0];

export function leaseCollection(place: LeaseScope): Collection<LeaseObject, Lease> {
  const read = ({ metadata: { name, uid, annotations = {} }, spec }: LeaseObject): Lease | undefined => {
    if (name === place.installation) return { uid, isUninstalling: annotations[uninstallingAnnotation] === "true" };
    const list = (key: string): IpAddress[] =>
      (annotations[key] ?? "").split(/\s+/).flatMap((text) => parseIpAddress(text) ?? []);
    const addresses = list("baton/addresses");
    const node = spec?.holderIdentity;
    const address = tunnelEndOf(addresses);
    const state = states.find((each) => each === annotations["baton/state"]);
    if (!node || address === undefined || state === undefined) return undefined;
    return {
      node,
      state,
      address,
      addresses,
      claims: list("baton/claims"),
      bootId: annotations["baton/boot-id"] ?? "",
      renewedMs: Date.parse(spec?.renewTime ?? "") || 0,
    };
  };
  return { path: leasesPath(place), query: { labelSelector: `${installationLabel}=${place.installation}` }, read };
}

export function installationOf(leases: readonly Lease[], nowMs: number): Installation {
  const chart = leases.find((lease) => "uid" in lease);
  const nodes = leases.filter((lease) => "node" in lease).sort((a, b) => b.renewedMs - a.renewedMs);
  const isCurrent = ({ renewedMs }: NodeLease): boolean => nowMs - renewedMs < missedRenewalsMax * renewalMs;
  return {
    uid: chart?.uid,
    isInstalled: chart?.isUninstalling === false,
    nodes: nodes.filter(isCurrent),
    expired: nodes.filter((lease) => !isCurrent(lease)),
  };
}

export async function readInstallation(api: Api, place: LeaseScope, signal: AbortSignal): Promise<Installation> {
  return installationOf([...(await api.list(leaseCollection(place), signal)).items.values()], api.clock.nowMs());
}

/** The Lease of a deleted node stays. Of several Leases with the same address, only the newest counts. */
export function peersOf({ nodes }: Installation, name: string, local: IpAddress): NodeLease[] {
  return [...Map.groupBy(nodes, ({ address }) => address).values()]
    .flatMap(([newest]) => newest ?? [])
    .filter(
      ({ node, state, address }) =>
        state === "active" && node !== name && address !== local && familyOf(address) === familyOf(local),
    )
    .slice(0, nodesMax);
}

export function annotationsOf({ state, addresses, claims, bootId }: NodeReport): Record<string, string> {
  return {
    "baton/state": state,
    "baton/boot-id": bootId,
    "baton/addresses": addresses.join(" "),
    "baton/claims": claims.toSorted().join(" "),
  };
}

export function writeLease(
  api: Api,
  settings: Settings,
  owner: string,
  report: NodeReport,
  signal: AbortSignal,
): Promise<void> {
  const { installation, node } = settings;
  const metadata = {
    name: `${installation}-node-${node}`,
    labels: { [installationLabel]: installation },
    annotations: annotationsOf(report),
    ownerReferences: [{ ...kind, name: installation, uid: owner }],
  };
  // The API wants microseconds.
  const spec = { holderIdentity: node, renewTime: new Date(api.clock.nowMs()).toISOString().replace("Z", "000Z") };
  return api.write("apply", `${leasesPath(settings)}/${metadata.name}`, { ...kind, metadata, spec }, signal);
}
