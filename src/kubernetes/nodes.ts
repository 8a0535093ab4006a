/** Nodes, and the label with which the guard makes one stop announcing. */
import { type Api, type ApiObject, hasStatus } from "./api.ts";

export const exclusionLabel = "node.kubernetes.io/exclude-from-external-load-balancers";
/** The label with any other value is somebody else's. */
const ownValue = "baton";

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

/** The nodes that have baton's label. */
export async function listExcluded(api: Api, signal: AbortSignal): Promise<NodeObject[]> {
  const query = { labelSelector: `${exclusionLabel}=${ownValue}` };
  const { items } = await api.list({ path: "/api/v1/nodes", query, read: (node: NodeObject) => node }, signal);
  return [...items.values()];
}

export function mayAnnounce({ metadata, status }: NodeObject): boolean {
  const is = (type: string): boolean => status?.conditions?.find((each) => each.type === type)?.status === "True";
  return is("Ready") && !is("NetworkUnavailable") && metadata.labels?.[exclusionLabel] === undefined;
}

/** Returns whether it has changed the node. Fails if the node has changed since it was read. */
export async function setExcluded(
  api: Api,
  { metadata }: NodeObject,
  isExcluded: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  const { name, labels, resourceVersion } = metadata;
  if (labels?.[exclusionLabel] !== (isExcluded ? undefined : ownValue)) return false;
  const patch = { metadata: { resourceVersion, labels: { [exclusionLabel]: isExcluded ? ownValue : null } } };
  await api.write("merge", pathOf(name), patch, signal);
  return true;
}
