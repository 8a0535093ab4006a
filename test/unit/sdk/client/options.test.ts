/** What the client says to a JavaScript program that passes a value which its types forbid. */
import { afterAll, expect, it } from "vitest";
import { hostRequest } from "../../../../src/cluster/rpc/options/host-request.ts";
import { policy as policyReader } from "../../../../src/cluster/rpc/options/policy.ts";
import { ignoreWordForms } from "../../../../src/core/api/overrides.ts";
import { optionEntries } from "../../../../src/core/api/policy.ts";
import { portWordForms } from "../../../../src/core/flow/port-range.ts";
import { systemClock } from "../../../../src/runtime/clock.ts";
import { BatonClient } from "../../../../src/sdk/client/client.ts";
import { serveCluster } from "../../cli/fake-cluster.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../../cluster/rpc/remap-samples.ts";

/** The paths in `T` that lead to a flag, a choice of words or a policy. */
type WordPaths<T, Path extends string> = Path extends `${string}.policy`
  ? Path
  : T extends boolean
    ? Path
    : T extends string
      ? Record<never, never> extends Record<T, 1>
        ? never
        : Path
      : T extends readonly (infer Item)[]
        ? WordPaths<Item, `${Path}.0`>
        : T extends AbortSignal | ((...args: never) => unknown) | number | undefined
          ? never
          : { [Name in keyof T & string]-?: WordPaths<T[Name], `${Path}.${Name}`> }[keyof T & string];

type ArgumentPaths<Method, Name extends string> = Method extends (...args: infer Args) => unknown
  ? { [Index in keyof Args & `${number}`]: WordPaths<Args[Index], `${Name}.${Index}`> }[keyof Args & `${number}`]
  : never;

type Method = keyof BatonClient & string;

const [flag, policy] = ["one of true, false", "one of cut, wait, keep"];
const ignorable = ignoreWordForms;

/** The allowed words, by the method, the number of its argument, and the option. For a policy, those of `onDeadline`. */
const allowed: Record<{ [Name in Method]: ArgumentPaths<BatonClient[Name], Name> }[Method], string> = {
  "createRemap.0.policy": policy,
  "createRemaps.0.remaps.0.policy": policy,
  "previewRemap.0.policy": policy,
  "listRemaps.0.openOnly": flag,
  "waitForRemap.1": "one of draining, completed",
  "abortRemap.1.cut": flag,
  "planEvacuation.0.policy": policy,
  "planEvacuation.0.undo": flag,
  "evacuate.0.policy": policy,
  "evacuate.0.undo": flag,
  "listEvacuations.0.openOnly": flag,
  "planDrain.0.policy": policy,
  "planDrain.0.resume": flag,
  "drain.0.policy": policy,
  "drain.0.resume": flag,
  "drainHost.0.onDeadline": "one of fail, cut, wait, keep",
  "drainHost.0.ignore.0": ignorable,
  "drainHost.0.dryRun": flag,
  "drainHost.0.skipChecks": flag,
  "drainHost.0.skipSegmentProof": flag,
  "resumeHost.0.ignore.0": ignorable,
  "resumeHost.0.dryRun": flag,
  "resumeHost.0.skipChecks": flag,
  "resumeHost.0.skipSegmentProof": flag,
  "planDrain.0.ignorePorts.0": portWordForms,
  "drain.0.ignorePorts.0": portWordForms,
  "drainHost.0.ignorePorts.0": portWordForms,
  "resumeHost.0.ignorePorts.0": portWordForms,
  "addAddress.3.tunnel": flag,
  "updateAddress.1.onFailover": "one of follow, cut",
  "cordonInstance.1": flag,
  "lookupOwner.0.protocol": "one of tcp, udp",
  "lookupOwner.1.fresh": flag,
};

const directory = socketDirectory();
const cluster = await serveCluster(directory.endpoint("1"), { watched: [freshRemap] });
const client = new BatonClient(directory.endpoint("1"));
afterAll(async () => {
  client.close();
  await cluster[Symbol.asyncDispose]();
  directory[Symbol.dispose]();
});

const ends = { address: "203.0.113.10", port: 443, peer: "198.51.100.2", peerPort: 40_000 };
const request = { address: ends.address, target: "vm-b" };

/** Has the required fields of the method's request. */
function baseOf(method: string): object {
  return method.endsWith("Host") ? { instance: "vm-a" } : { ...ends, ...request, source: "vm-a" };
}

/** Has a wrong word at the path. */
function valueAt(base: object, [name, ...rest]: readonly string[]): unknown {
  if (name === undefined) return "Reset";
  if (name === "policy") return { ...base, policy: { onDeadline: "Reset" } };
  if (!/^\d$/.test(name)) return { ...base, [name]: valueAt(base, rest) };
  return [...Array(Number(name)).fill(base), valueAt(base, rest)];
}

/** The refusal's message. The client must have sent nothing. */
async function refusalOf(method: string, ...args: readonly unknown[]): Promise<string> {
  const askedBefore = cluster.asked.length;
  const error = await Reflect.get(client, method)
    .apply(client, args)
    .catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ name: "CallFailed", code: "INVALID_ARGUMENT", inDoubt: false });
  expect(cluster.asked).toHaveLength(askedBefore);
  return error.message;
}

it.each(Object.entries(allowed))("refuses an unknown word at %s, and lists %s (B12)", async (path, words) => {
  const [method = "", ...rest] = path.split(".");
  expect(await refusalOf(method, ...(valueAt(baseOf(method), rest) as unknown[]))).toContain(
    `expected ${words}, found "Reset"`,
  );
});

it.each(optionEntries.filter(([, { type }]) => ["enum", "flag"].includes(type.wire.kind)).map(([name]) => name))(
  "refuses an unknown word in policy.%s (B12)",
  async (name) => {
    const message = await refusalOf("createRemap", { ...request, policy: { [name]: "no" } });
    expect(message).toMatch(new RegExp(`^policy\\.${name}: expected one of \\w.*, found "no"$`));
  },
);

it.each([
  [
    "createRemap",
    { policy: { udp: { flows: "moves" } } },
    'policy.udp.flows: expected one of follow, move, found "moves"',
  ],
  ["createRemap", { policy: { udp: "move" } }, "policy.udp: expected an object"],
  ["createRemap", { policy: "cut" }, "policy: expected an object"],
  ["createRemap", { policy: { deadline: 5_000 } }, "a name in policy: expected one of deadlineMs, onDeadline, "],
  ["createRemap", { policy: { linger_ms: 5 } }, 'found "linger_ms"'],
  ["createRemap", { policy: { port: "tcp/443" } }, 'found "port"'],
  ["createRemap", { policy: { deadlineMs: "30m" } }, 'deadlineMs: expected whole milliseconds from 0, found "30m"'],
  ["createRemap", { policy: { deadlineMs: true } }, "deadlineMs: expected whole milliseconds from 0, found true"],
  ["createRemap", { policy: { ports: [undefined] } }, "policy.ports[0]: expected all, tcp, udp, or a port"],
  ["createRemap", { policy: { ports: "1-33" } }, "policy.ports: expected at most 64 ports"],
  ["createRemap", { idempotencyKey: "" }, "idempotencyKey: expected 1 to 128 printable characters"],
  ["createRemap", { target: undefined }, "target: expected a value, found undefined"],
  ["createRemap", { target: { name: "vm-b" } }, "target: expected a text, found { name: 'vm-b' }"],
  ["evacuate", { to: [null] }, "to[0]: expected a value, found null"],
  ["evacuate", { parallel: -1 }, "parallel: expected a whole number from 0 to 4294967295, found -1"],
  ["drainHost", { dryrun: true }, 'dryRun, found "dryrun"'],
  ["drainHost", { deadlineMs: Number.NaN }, "deadlineMs: expected milliseconds, found NaN"],
])("refuses %s with %j (B12)", async (method, options, message) => {
  expect(await refusalOf(method, { ...baseOf(method), ...options })).toContain(message);
});

it.each([
  [{ timeoutMs: "5s" }, 'timeoutMs: expected milliseconds, found "5s"'],
  [{ signal: new AbortController() }, "signal: expected an AbortSignal"],
])("refuses the options %j of a call (B12)", async (options, message) => {
  expect(await refusalOf("getRemap", "r1", options)).toContain(message);
});

it("accepts an answer as a request", async () => {
  const remap = await client.getRemap("r1");
  expect(await client.createRemap(remap)).toMatchObject({ id: "r1" });
});

it.each([
  [false, {}],
  [{ onDeadline: null, unknown: "", deadlineMs: false, lingerMs: "", follow: null, ports: null, udp: false }, {}],
  [
    { name: "nightly", follow: 0, lingerMs: 500 },
    { follow: false, lingerMs: 500 },
  ],
  [
    { follow: "false", offlineSource: "1", deadlineMs: 5n },
    { follow: false, offlineSource: true, deadlineMs: 5 },
  ],
  [{ deadline: new Date(), deadlineMs: "5" }, { deadlineMs: 5 }],
  [
    { ports: "443, udp/53", checks: "http:80/a,b" },
    { ports: ["tcp/443", "udp/443", "udp/53"], checks: ["http:80/a,b"] },
  ],
])("reads the policy %o (B12)", (given, meant) => expect(policyReader("policy", given)).toStrictEqual(meant));

it.each([
  [{ deadlineMs: "1800000" }, { deadlineMs: 1_800_000 }],
  [{ deadlineMs: 1_500.5 }, { deadlineMs: 1_501 }],
  [{ deadlineMs: -1 }, { deadlineMs: 0 }],
  [{ deadlineMs: Number.POSITIVE_INFINITY }, { deadlineMs: Number.MAX_SAFE_INTEGER }],
  [{ to: "vm-b" }, { to: ["vm-b"] }],
  [{ to: new Set(["vm-b", 7]) }, { to: ["vm-b", "7"] }],
  [{ ignore: "shards,majority" }, { ignore: ["shards", "majority"] }],
  [
    { ignore: ["address-checks", "segment-proof", "peer-priority", 9100, "mover"], ignorePorts: "udp/53" },
    { ignore: ["mover"], ignorePorts: ["udp/53", "9100"], skipChecks: true, skipSegmentProof: true },
  ],
  [{ ignorePorts: ["all", 443, "UDP"] }, { ignorePorts: ["1-65535", "443", "udp/1-65535"] }],
  [{ to: null, deadlineMs: null, onDeadline: false, dryRun: 1 }, { dryRun: true }],
])("reads the drain's options %o (B12)", (given, meant) =>
  expect(hostRequest("", { instance: "vm-a", ...given })).toStrictEqual({ instance: "vm-a", ...meant }),
);

it.each([30 * 86_400_000, Number.POSITIVE_INFINITY, "60000", null])(
  "does not end a call early for the limit %s",
  async (ms) => {
    const timeoutMs = ms as number;
    using patient = new BatonClient(directory.endpoint("1"), { endpointTimeoutMs: timeoutMs });
    // The remap stays in its phase, so only the signal or a time limit ends the wait.
    const end = new AbortController();
    const waiting = patient.waitForRemap("r1", "completed", { timeoutMs, signal: end.signal });
    await patient.getRemap("r1", { timeoutMs });
    await systemClock.sleep(10, end.signal);
    end.abort(new Error("the test has ended the wait"));
    await expect(waiting).rejects.toThrow("the test has ended the wait");
  },
);
