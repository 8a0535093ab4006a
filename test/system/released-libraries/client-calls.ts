/** The methods of `baton/client`, each with the values that programs pass. Argument 0 is the first. */
import {
  clear,
  drawnOnly,
  flag,
  further,
  leaf,
  list,
  misread,
  name,
  noObject,
  number,
  object,
  requiredNumber,
  requiredText,
  type Shape,
  text,
  tuple,
  word,
  wrong,
} from "./shapes.ts";

const address = requiredText("203.0.113.10");
const [id, source, target] = [name("r1"), name("vm-a"), name("vm-b")];
const [ports, checks, to] = [list("tcp/443", "udp/53"), list("tcp:80", "http:80/a,b"), list("vm-b", "vm-c")];
const ignorePorts = list("tcp/9100", "5000-5100");
const idempotencyKey = leaf(undefined, clear("key", 7), misread("absent", undefined, null, false), wrong(""));
const udp = { idleMs: 5_000, flows: "move", exceptPorts: [53] };

const drainPolicyFields = {
  deadlineMs: number(60_000),
  onDeadline: word("cut", "wait", "keep"),
  cutOverMs: number(2_000),
  closeIdleMs: number(3_000),
  checks,
  skipChecks: flag(),
  skipSegmentProof: flag(),
};

const policy = object(
  {
    ...drainPolicyFields,
    lingerMs: number(500),
    unknown: word("drop", "follow", "reset"),
    returnPath: word("direct", "channel"),
    channel: word("vxlan", "auto"),
    follow: flag(),
    offlineSource: flag(),
    udp: leaf(
      undefined,
      clear(udp, { ...udp, idleMs: "5000", exceptPorts: ["53"], name: "dns" }, { ...udp, flows: null }),
      noObject,
      wrong({ ...udp, flows: "moves" }),
    ),
    clientAffinityMs: number(4_000),
    steer: word("source"),
    ports,
    onFailure: word("return"),
    sharePercent: number(25),
    rampMs: number(6_000),
    name: further,
  },
  noObject,
  clear({ deadline: "tomorrow", deadlineMs: 5_000 }),
  wrong("cut", { deadline: 5_000 }),
);
const drainPolicy = object({ ...drainPolicyFields, name: further }, noObject);

/** A released library ends a call at once for `null` or an infinite limit, and the request may still arrive later. */
const callFields = {
  timeoutMs: leaf(undefined, clear(60_000, "60000", 60_000.5)),
  signal: leaf(undefined, clear(new AbortController().signal, null, false)),
  name: further,
};
/** `Array.map` passes an index. */
const everyOption = object(callFields, noObject, clear(3));
const options = drawnOnly(everyOption);

const remap = { address, target, policy: drawnOnly(policy), name: further };
const evacuation = { source, to, policy: drawnOnly(policy), undo: flag(), name: further };
const drain = { source, to, policy: drawnOnly(drainPolicy), resume: flag(), ignorePorts, name: further };
const move = { address: "203.0.113.10", target: "vm-b" };
const byInstance = object({ instance: text("vm-a"), name: further }, noObject, wrong("vm-a"));

const resumeHost = {
  instance: source,
  checks,
  skipChecks: flag(),
  skipSegmentProof: flag(),
  ignorePorts,
  ignore: list("shards", "majority"),
  dryRun: flag(),
};

export const clientCalls: Readonly<Record<string, Shape>> = {
  constructor: tuple(
    object(
      {
        requestedBy: leaf(undefined, clear("ops", 7, "", null), misread("absent", undefined, false)),
        endpointTimeoutMs: leaf(undefined, clear(60_000)),
        signal: leaf(undefined, clear(new AbortController().signal, null)),
        onWaiting: leaf(
          undefined,
          clear(null, false, () => undefined),
        ),
        identity: leaf(undefined, clear(null)),
        name: further,
      },
      noObject,
    ),
  ),
  createRemap: tuple(object({ ...remap, policy, idempotencyKey }), options),
  createRemaps: tuple(object({ remaps: tuple(object(remap)), idempotencyKey }), options),
  previewRemap: tuple(object(remap), options),
  getRemap: tuple(id, everyOption),
  listRemaps: tuple(
    object({ address: text("203.0.113.10"), openOnly: flag(), limit: number(2), name: further }, noObject, [
      ...clear({ limit: Number.POSITIVE_INFINITY }, { limit: "1500" }),
      ...wrong("203.0.113.10"),
    ]),
    options,
  ),
  watchRemap: tuple(id, everyOption),
  waitForRemap: tuple(id, word("draining", "completed"), options),
  abortRemap: tuple(
    id,
    object(
      {
        ...callFields,
        cut: leaf(undefined, clear(true, false, null, 0, "false"), misread("flag", true, 1, "true"), wrong("no")),
      },
      noObject,
    ),
  ),
  cutConnections: tuple(
    id,
    object({ client: text("198.51.100.0/24"), ports: leaf(["tcp/443"], ports.singles), name: further }),
    options,
  ),
  setShare: tuple(id, requiredNumber(25), object({ ...callFields, rampMs: number(6_000) }, noObject)),
  cutRemap: tuple(id, options),
  releaseRemap: tuple(id, options),
  setDeadline: tuple(id, number(60_000), options),
  planEvacuation: tuple(object({ ...evacuation, policy }), options),
  evacuate: tuple(
    object({
      ...evacuation,
      parallel: number(5),
      confirmed: leaf(undefined, clear([move], [{ ...move, state: "waiting" }], new Set([move]), null, false)),
      idempotencyKey,
    }),
    options,
  ),
  evacuateSelf: tuple(object({ source, withinMs: requiredNumber(60_000), idempotencyKey, name: further }), options),
  drainHost: tuple(object({ ...resumeHost, ...drainPolicyFields, to }), options),
  resumeHost: tuple(object({ ...resumeHost, deadlineMs: number(60_000) }), options),
  planDrain: tuple(object(drain), options),
  drain: tuple(object({ ...drain, policy: drainPolicy, idempotencyKey }), options),
  getEvacuation: tuple(id, options),
  listEvacuations: tuple(object({ openOnly: flag(), name: further }, noObject), options),
  watchEvacuation: tuple(id, options),
  stopEvacuation: tuple(id, options),
  listAddresses: tuple(byInstance, options),
  addAddress: tuple(
    address,
    source,
    text("10.77.0.11"),
    object({ ...callFields, edge: text("lan"), tunnel: flag() }, noObject),
  ),
  updateAddress: tuple(
    address,
    object({ group: text("web"), standbys: to, checks, onFailover: word("cut", "follow"), name: further }, noObject),
    options,
  ),
  removeAddress: tuple(address, options),
  listFloatingAddresses: tuple(byInstance, options),
  listInstances: tuple(options),
  removeInstance: tuple(source, options),
  cordonInstance: tuple(source, flag(), options),
  listGateways: tuple(options),
  removeGateway: tuple(name("gw1"), options),
  beginAnew: tuple(options),
  lookupOwner: tuple(
    object({
      address,
      port: requiredNumber(443),
      peer: requiredText("198.51.100.2"),
      peerPort: requiredNumber(40_000),
      protocol: word("udp", "tcp"),
      name: further,
    }),
    object({ ...callFields, fresh: flag() }, noObject),
  ),
  listFlows: tuple(
    object({ address, owner: text("vm-a"), peer: text("198.51.100.2"), limit: number(9), name: further }),
    everyOption,
  ),
  countFlows: tuple(text("203.0.113.10"), options),
  listMembers: tuple(options),
  listShards: tuple(options),
  shards: tuple(options),
  setBuckets: tuple(address, requiredNumber(4), options),
  moveShard: tuple(requiredNumber(3), name("tracker1"), options),
  unpinShard: tuple(requiredNumber(3), options),
};

/** They take at most the options of every call. */
export const otherClientMethods: readonly string[] = ["close", "getStatus", "watchCluster"];
