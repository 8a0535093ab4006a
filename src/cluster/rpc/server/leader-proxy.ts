/**
 * Forwards calls that arrive on a Unix socket of a follower to the leader. A caller on the host of a coordinator may not
 * reach the others over the network, so it can't follow a redirect.
 */
import {
  Client,
  Metadata,
  type MethodDefinition,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceError,
  type sendUnaryData,
  type UntypedHandleCall,
} from "@grpc/grpc-js";
import { dial } from "../client/client.ts";
import { causeOf, fromServiceError, isUnreachable, toServiceError, wasNeverSent } from "../codec/errors.ts";
import type { Service } from "./server.ts";

/** What grpc-js says of a peer without a network address. */
export const unixPeer = "unknown";

type Method = MethodDefinition<unknown, unknown>;
type Unary = (call: ServerUnaryCall<unknown, unknown>, callback: sendUnaryData<unknown>) => void;
type Stream = (call: ServerWritableStream<unknown, unknown>) => void;

class LeaderClient extends Client {
  static readonly serviceName = "leader-proxy";
}

export class LeaderProxy implements Disposable {
  readonly #leader: () => string | undefined;
  readonly #clients = new Map<string, LeaderClient>();

  /** `leader`: endpoint of another coordinator that leads; undefined if this one leads, or nobody. */
  constructor(leader: () => string | undefined) {
    this.#leader = leader;
  }

  /** The service, with calls forwarded where it can't answer them. `only`: the names of these calls; default: all. */
  wrap([definition, implementation]: Service, only?: readonly string[]): Service {
    const handlers = Object.entries(definition).map(([name, method]) => {
      const own = implementation[name];
      if (own === undefined || method.requestStream || only?.includes(name) === false) return [name, own];
      return [name, method.responseStream ? this.#stream(method, own as Stream) : this.#unary(method, own as Unary)];
    });
    return [definition, Object.fromEntries(handlers) as Record<string, UntypedHandleCall>];
  }

  [Symbol.dispose](): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  #unary(method: Method, own: Unary): Unary {
    return (call, callback) => {
      const client = this.#clientFor(call.getPeer());
      if (client === undefined) {
        own(call, callback);
        return;
      }
      const { path, requestSerialize, responseDeserialize } = method;
      const bounds = { deadline: call.getDeadline() };
      const answer = (error: ServiceError | null, value?: unknown): void =>
        error === null ? callback(null, value) : callback(passedOn(error, false));
      const forwarded = client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        call.request,
        new Metadata(),
        bounds,
        answer,
      );
      call.once("cancelled", () => forwarded.cancel());
    };
  }

  #stream(method: Method, own: Stream): Stream {
    return (call) => {
      const client = this.#clientFor(call.getPeer());
      if (client === undefined) {
        own(call);
        return;
      }
      const { path, requestSerialize, responseDeserialize } = method;
      const bounds = { deadline: call.getDeadline() };
      const forwarded = client.makeServerStreamRequest(
        path,
        requestSerialize,
        responseDeserialize,
        call.request,
        new Metadata(),
        bounds,
      );
      call.once("cancelled", () => forwarded.cancel());
      call.on("drain", () => forwarded.resume());
      forwarded.on("data", (message: unknown) => {
        if (!call.write(message)) forwarded.pause();
      });
      forwarded.once("end", () => call.end());
      forwarded.once("error", (error) => {
        if (!call.cancelled) call.emit("error", passedOn(error, true));
      });
    };
  }

  #clientFor(peer: string): LeaderClient | undefined {
    const leader = peer === unixPeer ? this.#leader() : undefined;
    if (leader === undefined) return undefined;
    const known = this.#clients.get(leader);
    if (known !== undefined) return known;
    const client = dial(LeaderClient, leader);
    this.#clients.set(leader, client);
    return client;
  }
}

/**
 * The error for the caller. If the leader can't be reached, the caller tries again until there is a new one, unless the old
 * leader may have executed a call that must not be repeated.
 */
function passedOn(error: unknown, repeatable: boolean): ServiceError {
  const received = fromServiceError(error);
  const isLost = repeatable ? isUnreachable(received) : wasNeverSent(received);
  if (!isLost) return toServiceError(received);
  const message = `the leader does not answer: ${causeOf(received)}`;
  return toServiceError({ code: "NOT_LEADER", message, cause: received.cause ?? "other" });
}
