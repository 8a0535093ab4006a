/** What the client says to a JavaScript program that passes a word which its types forbid. */
import { afterAll, expect, it } from "vitest";
import { optionEntries } from "../../../../src/core/api/policy.ts";
import { BatonClient } from "../../../../src/sdk/client/client.ts";
import { serveCluster } from "../../cli/fake-cluster.ts";
import { socketDirectory } from "../../cluster/rpc/fake-remaps.ts";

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

const [flag, policy] = ["true, false", "cut, wait, keep"];
const ignorable = "clients-unserved, clients-at-source, shards, majority, control-service, mover";

/** The allowed words, by the method, the number of its argument, and the option. For a policy, those of `onDeadline`. */
const allowed: Record<{ [Name in Method]: ArgumentPaths<BatonClient[Name], Name> }[Method], string> = {
  "createRemap.0.policy": policy,
  "createRemaps.0.remaps.0.policy": policy,
  "previewRemap.0.policy": policy,
  "listRemaps.0.openOnly": flag,
  "waitForRemap.1": "draining, completed",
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
  "drainHost.0.onDeadline": "fail, cut, wait, keep",
  "drainHost.0.ignore.0": ignorable,
  "drainHost.0.dryRun": flag,
  "drainHost.0.skipChecks": flag,
  "drainHost.0.skipSegmentProof": flag,
  "resumeHost.0.ignore.0": ignorable,
  "resumeHost.0.dryRun": flag,
  "resumeHost.0.skipChecks": flag,
  "resumeHost.0.skipSegmentProof": flag,
  "addAddress.3.tunnel": flag,
  "updateAddress.1.onFailover": "follow, cut",
  "cordonInstance.1": flag,
  "lookupOwner.0.protocol": "tcp, udp",
  "lookupOwner.1.fresh": flag,
};

const directory = socketDirectory();
const cluster = await serveCluster(directory.endpoint("1"));
const client = new BatonClient(directory.endpoint("1"));
afterAll(async () => {
  client.close();
  await cluster[Symbol.asyncDispose]();
  directory[Symbol.dispose]();
});

const ends = { address: "203.0.113.10", port: 443, peer: "198.51.100.2", peerPort: 40_000 };
const request = { address: ends.address, target: "vm-b" };

/** Has a wrong word at the path. */
function valueAt([name, ...rest]: readonly string[]): unknown {
  if (name === undefined) return "Reset";
  if (name === "policy") return { policy: { onDeadline: "Reset" } };
  if (!/^\d$/.test(name)) return { ...ends, [name]: valueAt(rest) };
  return [...Array(Number(name)).fill(ends), valueAt(rest)];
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
  expect(await refusalOf(method, ...(valueAt(rest) as unknown[]))).toContain(`expected one of ${words}, found "Reset"`);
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
  ["createRemap", { policy: { onDeadline: "" } }, 'expected one of cut, wait, keep, found ""'],
  ["createRemap", { policy: { deadline: 5_000 } }, "a name in policy: expected one of deadlineMs, onDeadline, "],
  ["createRemap", { idempotencyKey: "" }, "idempotencyKey: expected 1 to 128 printable characters"],
  ["drainHost", { instance: "vm-a", dryrun: true }, 'dryRun, found "dryrun"'],
  ["drainHost", { instance: "vm-a", ignore: "shards" }, "ignore: expected a list"],
])("refuses %s with %j (B12)", async (method, options, message) => {
  expect(await refusalOf(method, options)).toContain(message);
});

it("accepts an answer as a request, and takes undefined and null for absent options", async () => {
  const remap = await client.getRemap("r1");
  expect(await client.createRemap(remap)).toMatchObject({ id: "r1" });
  const absent = { onDeadline: null, unknown: undefined, other: undefined } as object;
  expect(await client.createRemap({ ...request, policy: absent })).toMatchObject({ id: "r1" });
});
