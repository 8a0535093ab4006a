/** Nodes, and the labels with which a guard makes one stop announcing. */
import { type Api, type ApiObject, hasStatus } from "./api.ts";

/** MetalLB obeys this label. kubeadm and Talos give it to control planes, with an empty value. */
export const exclusionLabel = "node.kubernetes.io/exclude-from-external-load-balancers";
/** For the node affinity of announcers that ignore {@link exclusionLabel}. Guards of version 0.4.0 don't set it. */
export const drainingLabel = "baton/draining";

export type Labels = Readonly<Record<string, string>>;

/** A label with any other value is somebody else's, and baton leaves it alone. */
export const guardLabels: Labels = { [exclusionLabel]: "baton", [drainingLabel]: "true" };

export interface NodeObject extends ApiObject {
  readonly spec?: { readonly unschedulable?: boolean };
  readonly status?: {
    readonly nodeInfo?: { readonly bootID?: string };
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
  };
}

const pathOf = (name: string): string => `/api/v1/nodes/${encodeURIComponent(name)}`;

export async function readNode(api: Api, name: string, signal: AbortSignal): Promise<NodeObject | undefined> {
  try {
    return await api.get<NodeObject>(pathOf(name), signal);
  } catch (error) {
    if (hasStatus(error, 404)) return undefined;
    throw error;
  }
}

/** The nodes that have a label of a guard. */
export async function listExcluded(api: Api, signal: AbortSignal): Promise<NodeObject[]> {
  const nodes = new Map<string, NodeObject>();
  for (const [key, value] of Object.entries(guardLabels)) {
    const query = { labelSelector: `${key}=${value}` };
    const { items } = await api.list({ path: "/api/v1/nodes", query, read: (node: NodeObject) => node }, signal);
    for (const [uid, node] of items) nodes.set(uid, node);
  }
  return [...nodes.values()];
}

export function isWorking({ status }: NodeObject): boolean {
  const is = (type: string): boolean => status?.conditions?.find((each) => each.type === type)?.status === "True";
  return is("Ready") && !is("NetworkUnavailable");
}

export function hasGuardLabel({ metadata }: NodeObject): boolean {
  return Object.entries(guardLabels).some(([key, value]) => metadata.labels?.[key] === value);
}

/** The labels that the node has after {@link setExcluded}. */
export function labelsAfter({ metadata }: NodeObject, isExcluded: boolean): Labels {
  if (isExcluded) return { ...guardLabels, ...metadata.labels };
  return Object.fromEntries(Object.entries(metadata.labels ?? {}).filter(([key, value]) => guardLabels[key] !== value));
}

/** Returns whether it has changed the node. Fails if the node has changed since it was read. */
export async function setExcluded(
  api: Api,
  node: NodeObject,
  isExcluded: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  const { name, labels: present, resourceVersion } = node.metadata;
  const wanted = labelsAfter(node, isExcluded);
  const changed = Object.keys(guardLabels).filter((key) => wanted[key] !== present?.[key]);
  if (changed.length === 0) return false;
  const labels = Object.fromEntries(changed.map((key) => [key, wanted[key] ?? null]));
  await api.write("merge", pathOf(name), { metadata: { resourceVersion, labels } }, signal);
  return true;
}
