/**
 * The servers that a member has learnt from the coordinators. They are saved beside its identity, in IDENTITY.endpoints.
 * The coordinators are saved in the identity too, where earlier versions read them.
 */
import { z } from "zod";
import { readDurableFile } from "../../runtime/durable-file.ts";
import { isLoopback, parseEndpoint } from "../../runtime/endpoint.ts";
import {
  byKind,
  type ClusterEndpoints,
  type EndpointKind,
  type EndpointMemory,
  emptyMemory,
  present,
  remember,
} from "../authority/endpoint-memory.ts";
import { Identity, writeSecretFile } from "../authority/identity.ts";
import { ownIdentity } from "../authority/own-identity.ts";

const list = z.array(z.string()).default([]);
const fileSchema = z.object({
  cluster: z.string(),
  ...{ coordinators: list, trackers: list, nats: list, seeds: list },
  missingSinceMs: z.record(z.string(), z.number()).default({}),
});

export function endpointsFile(identityFile: string): string {
  return `${identityFile}.endpoints`;
}

export class KnownEndpoints {
  readonly #identity: Identity;
  readonly #listeners = new Set<() => void>();
  #memory: EndpointMemory = emptyMemory;
  /** The file's text when it was last read or written. */
  #text: string | undefined;

  constructor(identity: Identity) {
    this.#identity = identity;
    this.reload();
  }

  /** Best first. */
  all(kind: EndpointKind): readonly string[] {
    const inIdentity = kind === "coordinators" ? this.#identity.content.coordinators : [];
    return [...new Set([...this.#memory[kind], ...inIdentity])];
  }

  /** Those that the last answer has named. */
  present(kind: EndpointKind): readonly string[] {
    return present(this.#memory, kind);
  }

  /** Applies a coordinator's answer at once. {@link save} stores it. */
  learn(told: ClusterEndpoints, nowMs: number): void {
    const memory = { ...this.#memory, coordinators: this.all("coordinators") };
    this.#adopt(remember(memory, usable(told), nowMs));
  }

  /** Writes only files that have changed. Throws if one can't be written. */
  save(): void {
    const { file, content } = this.#identity;
    if (file === undefined) return;
    const text = `${JSON.stringify({ cluster: content.cluster, ...this.#memory }, undefined, 2)}\n`;
    if (text !== this.#text) writeSecretFile(endpointsFile(file), text);
    this.#text = text;
    const coordinators = [...this.#memory.coordinators];
    if (coordinators.length === 0 || coordinators.join() === content.coordinators.join()) return;
    // By now, `baton join` may have written a new identity to the file.
    if (Identity.read(file).content.certificate === content.certificate) this.#identity.replace({ coordinators });
  }

  /** Takes what another process has saved. A file that is damaged, or from another cluster, is ignored. */
  reload(): void {
    const { file, content } = this.#identity;
    if (file === undefined) return;
    try {
      const text = readDurableFile(endpointsFile(file));
      if (text === undefined || text === this.#text) return;
      this.#text = text;
      const { cluster, missingSinceMs, ...lists } = fileSchema.parse(JSON.parse(text));
      if (cluster === content.cluster) this.#adopt({ ...usable(lists), missingSinceMs });
    } catch {
      // The next answer of a coordinator replaces the file.
    }
  }

  /** Replaces the lists that `endpoints` has. */
  point(endpoints: Partial<ClusterEndpoints>): void {
    this.#adopt({ ...usable(byKind((kind) => endpoints[kind] ?? this.all(kind))), missingSinceMs: {} });
  }

  onChange(listener: () => void): Disposable {
    this.#listeners.add(listener);
    return { [Symbol.dispose]: () => void this.#listeners.delete(listener) };
  }

  #adopt(memory: EndpointMemory): void {
    if (JSON.stringify(memory) === JSON.stringify(this.#memory)) return;
    this.#memory = memory;
    for (const listener of [...this.#listeners]) listener();
  }
}

function usable(endpoints: ClusterEndpoints): ClusterEndpoints {
  return byKind((kind) => endpoints[kind].filter((text) => parseEndpoint(text)?.kind === "tcp"));
}

const byIdentity = new WeakMap<Identity, KnownEndpoints>();

export function knownEndpoints(identity: Identity): KnownEndpoints {
  const known = byIdentity.get(identity) ?? new KnownEndpoints(identity);
  byIdentity.set(identity, known);
  return known;
}

/**
 * The endpoints that this process should try now, best first: its Unix sockets, what it has learnt, and the configured ones.
 * Without an identity it has only the configured ones.
 */
export function liveEndpoints(kind: EndpointKind, configured: readonly string[]): () => readonly string[] {
  const local = configured.filter((text) => parseEndpoint(text)?.kind === "unix");
  return () => {
    const identity = ownIdentity();
    if (identity === undefined) return configured;
    const known = knownEndpoints(identity);
    return [...new Set([...local, ...known.present(kind), ...configured, ...known.all(kind)])];
  };
}

/**
 * For a caller that waits for every server: without the configured ones on other hosts that the coordinators no longer name.
 */
export function presentEndpoints(kind: EndpointKind, configured: readonly string[]): () => readonly string[] {
  const local = configured.filter((text) => {
    const endpoint = parseEndpoint(text);
    return endpoint?.kind !== "tcp" || isLoopback(endpoint.host);
  });
  return () => {
    const identity = ownIdentity();
    const told = identity === undefined ? [] : knownEndpoints(identity).present(kind);
    return told.length === 0 ? configured : [...new Set([...local, ...told])];
  };
}

/**
 * Points the member with this identity at other servers, as after its control hosts were replaced. One coordinator is enough,
 * because the member learns the rest from it. A running service notices within seconds. Throws if a file can't be used.
 */
export function pointEndpoints(identityFile: string, endpoints: Partial<ClusterEndpoints>): void {
  const known = knownEndpoints(Identity.read(identityFile));
  known.point(endpoints);
  known.save();
}
