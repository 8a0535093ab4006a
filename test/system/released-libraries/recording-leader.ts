/**
 * A leader that reads each request with the real server's code, and records it. It answers the previews that precede a change,
 * and the calls whose result depends on an option. It refuses all others.
 */
import { TrackerServiceService } from "../../../src/cluster/gen/baton/v1/tracker.ts";
import { readAddress } from "../../../src/cluster/rpc/codec/fields.ts";
import { type CoordinatorApi, coordinatorServices } from "../../../src/cluster/rpc/server/coordinator-server.ts";
import { handlers, Refusal, streamHandler } from "../../../src/cluster/rpc/server/handler.ts";
import { ownerService } from "../../../src/cluster/rpc/server/owner-server.ts";
import { type Service, serveGrpc } from "../../../src/cluster/rpc/server/server.ts";
import type { EvacuationQuery } from "../../../src/core/api/evacuation.ts";
import type { MoveRequest } from "../../../src/core/api/requests.ts";
import { accept, reject } from "../../../src/core/api/result.ts";
import type { BatonClient } from "../../../src/sdk/client/client.ts";
import { preview } from "../../unit/cli/fake-cluster.ts";
import { socketDirectory } from "../../unit/cluster/rpc/fake-remaps.ts";
import { freshRemap } from "../../unit/cluster/rpc/remap-samples.ts";
import type { Caller } from "./comparison.ts";

/** A resume does not repeat its call after this code. */
const recorded = { code: "UNKNOWN_INSTANCE", message: "the test has recorded the request" } as const;

const answers: Readonly<Record<string, (request: never) => unknown>> = {
  previewRemap: async ({ policy }: MoveRequest) => accept({ ...preview, policy }),
  plan: async ({ policy, undo, drain }: EvacuationQuery) =>
    drain ? reject(recorded) : accept({ source: "vm-a", policy, undo, moves: [], underWay: [], emptied: [] }),
  listRemaps: async () => accept({ items: [freshRemap, freshRemap, freshRemap], nextPageToken: "" }),
  async *watchRemap() {
    yield { ...freshRemap, phase: "finalizing" };
    throw new Refusal(recorded);
  },
  watch() {
    throw new Refusal(recorded);
  },
};

type Note = (method: string, ...args: readonly unknown[]) => void;

function recordingApi(note: Note): CoordinatorApi {
  const methodOf =
    (method: string) =>
    (...args: unknown[]) => {
      note(method, ...args.filter((one) => !(one instanceof AbortSignal)));
      return answers[method]?.(args[0] as never) ?? Promise.resolve(reject(recorded));
    };
  const api = new Proxy({}, { get: (_api, name: string): unknown => (name === "evacuations" ? api : methodOf(name)) });
  return api as CoordinatorApi;
}

function flowServices(note: Note, onBug: (error: unknown) => void): Service[] {
  const refuse = (method: string) => async (request: unknown) => {
    note(method, request);
    return reject(recorded);
  };
  const countFlows = handlers(onBug)(
    ({ address }: { address: string }) => address && readAddress("address", address),
    refuse("countFlows"),
    () => ({}),
  );
  const listFlows = streamHandler(({ address, owner, peer, limit }: Record<string, unknown>) => {
    note("listFlows", address, owner, peer, limit);
    return { [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new Refusal(recorded)) }) };
  }, onBug);
  return [ownerService(refuse("lookupOwners"), onBug), [TrackerServiceService, { countFlows, listFlows }]];
}

/** A client draws a key if the program gives none. */
function withoutRandomKeys(request: unknown): unknown {
  const text = JSON.stringify(request, (_name, value) => (typeof value === "bigint" ? `${value}n` : value));
  return JSON.parse(text.replace(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g, "random"));
}

/** What the call returns, as far as an option decides it. */
async function resultOf(client: BatonClient, method: string, args: readonly unknown[]): Promise<unknown> {
  try {
    const returned = await Reflect.get(client, method).apply(client, args);
    const value = Symbol.asyncIterator in Object(returned) ? await Array.fromAsync(returned) : returned;
    return Array.isArray(value) ? `${value.length} items` : "an answer";
  } catch (error) {
    if (String(error).includes(recorded.message)) return "no answer";
    throw error;
  }
}

export interface RecordingLeader extends AsyncDisposable {
  /** `constructor` makes a client with these options, and sends one change with it. */
  callerOf(Client: typeof BatonClient): Caller;
}

export async function startRecordingLeader(): Promise<RecordingLeader> {
  const resources = new AsyncDisposableStack();
  const endpoint = resources.use(socketDirectory()).endpoint("leader");
  const bugs: unknown[] = [];
  const onBug = (error: unknown): void => void bugs.push(error);
  /** The requests before it only ask whether the leader knows an option. */
  let last: unknown;
  const note: Note = (...request) => {
    last = withoutRandomKeys(request);
  };
  const services = [...coordinatorServices(recordingApi(note), onBug), ...flowServices(note, onBug)];
  resources.use(await serveGrpc({ endpoints: [endpoint], signal: new AbortController().signal, services }));

  function callerOf(Client: typeof BatonClient): Caller {
    const shared = resources.use(new Client(endpoint));
    const call = async (method: string, args: readonly unknown[]): Promise<unknown> => {
      if (method !== "constructor") return await resultOf(shared, method, args);
      using own: BatonClient = Reflect.construct(Client, [endpoint, ...args]);
      return await resultOf(own, "cutRemap", ["r1"]);
    };
    return async (method, args) => {
      last = undefined;
      const outcome = await call(method, args).then(
        (result) => ({ sent: { request: last, result } }),
        (error: unknown) => ({ refused: String(error) }),
      );
      if (bugs.length > 0) throw new AggregateError(bugs, `the leader has failed at ${method}`);
      return outcome;
    };
  }
  return { callerOf, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}
