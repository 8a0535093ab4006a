/** Finds the programs that announce addresses: the nodes on which they run, and the labels that stop them there. */
import { type Api, type ApiObject, hasStatus } from "./api.ts";
import { exclusionLabel, guardLabels, isWorking, type Labels, labelsAfter, type NodeObject } from "./nodes.ts";

interface Container {
  readonly name: string;
  readonly image?: string;
  readonly args?: readonly string[];
  readonly env?: readonly { readonly name: string; readonly value?: string }[];
  readonly envFrom?: readonly unknown[];
}

interface Expression {
  readonly key: string;
  readonly operator: string;
  readonly values?: readonly string[];
}

type Terms = readonly { readonly matchExpressions?: readonly Expression[] }[];

interface PodSpec {
  readonly nodeName?: string;
  readonly hostNetwork?: boolean;
  readonly containers: readonly Container[];
  readonly affinity?: {
    readonly nodeAffinity?: {
      readonly requiredDuringSchedulingIgnoredDuringExecution?: { readonly nodeSelectorTerms: Terms };
    };
  };
}

interface DaemonSetObject extends ApiObject {
  readonly spec: { readonly template: { readonly spec: PodSpec } };
}

interface PodObject extends ApiObject {
  readonly spec: PodSpec;
  readonly status?: { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
}

interface Traits {
  /** False for a kube-vip that has only the address of the API. */
  readonly announcesServices: boolean;
  readonly obeysExclusionLabel: boolean;
}

/** A DaemonSet, or a single pod such as a static one. */
export interface Announcer extends Traits {
  /** With its namespace. */
  readonly name: string;
  /** The node affinity of the DaemonSet. */
  readonly terms: Terms;
  /** The nodes that have a pod of it, and whether that pod is ready. */
  readonly pods: ReadonlyMap<string, boolean>;
}

/** `pattern` matches the name of a container or of its image. */
const programs: readonly { readonly pattern: RegExp; traitsOf(container: Container): Traits }[] = [
  {
    pattern: /(?:^|\/)kube-vip(?:-iptables)?(?:$|[:@])/,
    traitsOf: ({ env = [], envFrom = [], args = [] }) => ({
      announcesServices:
        envFrom.length > 0 ||
        hasFlag(args, "services") ||
        env.some(({ name, value = "true" }) => name === "svc_enable" && isTrue(value)),
      obeysExclusionLabel: false,
    }),
  },
  {
    pattern: /(?:^|\/)(?:metallb-)?speaker(?:$|[:@])/,
    traitsOf: ({ args = [] }) => ({
      announcesServices: true,
      obeysExclusionLabel: !hasFlag(args, "ignore-exclude-lb"),
    }),
  },
];

const isTrue = (text: string): boolean => /^(?:true|t|1)$/i.test(text);

function hasFlag(args: readonly string[], flag: string): boolean {
  return args.some((arg) => {
    const [name, value = "true"] = arg.replace(/^--?/, "").split("=");
    return name === flag && isTrue(value);
  });
}

/** Empty if the guard lacks the rights, as with the chart of version 0.4.0. */
export async function listAnnouncers(api: Api, signal: AbortSignal): Promise<Announcer[]> {
  try {
    const { items: announcers } = await api.list({ path: "/apis/apps/v1/daemonsets", read: readDaemonSet }, signal);
    const query = { fieldSelector: "spec.hostNetwork=true" };
    const { items: pods } = await api.list({ path: "/api/v1/pods", query, read: readPod }, signal);
    for (const [uid, { owner, node, isReady, alone }] of pods) {
      const announcer = announcers.get(owner) ?? alone;
      if (announcer === alone) announcers.set(uid, alone);
      // A node may have two pods during an update.
      if (announcer.pods.get(node) !== true) announcer.pods.set(node, isReady);
    }
    return [...announcers.values()];
  } catch (error) {
    if (hasStatus(error, 403)) return [];
    throw error;
  }
}

type Draft = Announcer & { readonly pods: Map<string, boolean> };

function draftOf({ metadata }: ApiObject, spec: PodSpec, terms: Terms): Draft | undefined {
  if (spec.hostNetwork !== true) return undefined;
  for (const container of spec.containers) {
    const program = programs.find(({ pattern }) => pattern.test(container.name) || pattern.test(container.image ?? ""));
    if (program !== undefined)
      return { ...program.traitsOf(container), name: `${metadata.namespace}/${metadata.name}`, terms, pods: new Map() };
  }
  return undefined;
}

function readDaemonSet(object: DaemonSetObject): Draft | undefined {
  const { spec } = object.spec.template;
  const required = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  return draftOf(object, spec, required?.nodeSelectorTerms ?? []);
}

/** `alone`: the announcer if no DaemonSet owns the pod. Kubernetes ends no such pod for its affinity. */
function readPod(object: PodObject): { owner: string; node: string; isReady: boolean; alone: Draft } | undefined {
  const { metadata, spec, status } = object;
  const alone = draftOf(object, spec, []);
  if (alone === undefined || spec.nodeName === undefined) return undefined;
  const passes = status?.conditions?.find(({ type }) => type === "Ready")?.status === "True";
  const isReady = passes && metadata.deletionTimestamp === undefined;
  return { owner: metadata.ownerReferences?.[0]?.uid ?? "", node: spec.nodeName, isReady, alone };
}

function matches({ key, operator, values = [] }: Expression, labels: Labels): boolean {
  const value = labels[key];
  const isListed = value !== undefined && values.includes(value);
  const results: Readonly<Record<string, boolean>> = {
    In: isListed,
    NotIn: !isListed,
    Exists: value !== undefined,
    DoesNotExist: value === undefined,
  };
  return results[operator] ?? true;
}

function isAllowed({ obeysExclusionLabel, terms }: Announcer, labels: Labels): boolean {
  if (obeysExclusionLabel && labels[exclusionLabel] !== undefined) return false;
  return (
    terms.length === 0 ||
    terms.some(({ matchExpressions = [] }) => matchExpressions.every((each) => matches(each, labels)))
  );
}

/** Whether the guard's labels are what keeps the announcer from working on this node. */
export function isStoppedByGuard(announcer: Announcer, node: NodeObject): boolean {
  return isAllowed(announcer, labelsAfter(node, false)) && !isAllowed(announcer, labelsAfter(node, true));
}

/** Whether the announcer keeps the addresses of Services on this node in spite of the guard's labels. */
export function ignoresGuard(announcer: Announcer, node: NodeObject): boolean {
  return (
    announcer.announcesServices &&
    announcer.pods.has(node.metadata.name) &&
    isAllowed(announcer, labelsAfter(node, true))
  );
}

export function worksOn(announcer: Announcer, node: NodeObject): boolean {
  const { name, labels = {} } = node.metadata;
  return isWorking(node) && announcer.pods.get(name) === true && isAllowed(announcer, labels);
}

/** An announcer that baton does not know is assumed to run on every node, and to obey the labels. */
export function mayAnnounce(announcers: readonly Announcer[], node: NodeObject): boolean {
  const known = announcers.filter(({ announcesServices }) => announcesServices);
  if (known.length > 0) return known.some((announcer) => worksOn(announcer, node));
  return isWorking(node) && Object.keys(guardLabels).every((key) => node.metadata.labels?.[key] === undefined);
}
