/**
 * A person's client learns the cluster's servers beside its calls, and saves them if the identity's file may be changed.
 * It also follows a rotation of the authority. No call waits for that, and no failure of it is an error.
 */
import { lstatSync } from "node:fs";
import { currentEndpoints, type EndpointList } from "../../../runtime/endpoint.ts";
import type { Identity } from "../../authority/identity.ts";
import { isNodeRole } from "../../authority/role.ts";
import { AuthorityServiceClient } from "../../gen/baton/v1/authority.ts";
import { knownEndpoints } from "../known-endpoints.ts";
import { Failover } from "./failover.ts";

const intervalMs = 30_000;
const ownerWrites = 0o200;

export class PersonEndpoints implements Disposable {
  readonly #identity: Identity;
  readonly #asked: EndpointList;
  readonly #end = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #learning: Promise<void> = Promise.resolve();
  #rotation: "followed" | "missed" | undefined;

  /** `asked`: the coordinators to learn from. Default: the known ones. */
  constructor(identity: Identity, asked: EndpointList = () => knownEndpoints(identity).all("coordinators")) {
    this.#identity = identity;
    this.#asked = asked;
  }

  /** Undefined unless the authority is being replaced. `missed`: the identity's file may not be changed. */
  get rotation(): "followed" | "missed" | undefined {
    return this.#rotation;
  }

  /** Learns now and then regularly, unless it has begun already. Resolves when the latest attempt has ended. */
  begin(): Promise<void> {
    if (this.#timer !== undefined || this.#end.signal.aborted) return this.#learning;
    const learn = (): void => {
      this.#learning = this.#learn().catch(() => undefined);
    };
    this.#timer = setInterval(learn, intervalMs).unref();
    learn();
    return this.#learning;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    this.#end.abort();
  }

  async #learn(): Promise<void> {
    const identity = this.#identity;
    const known = knownEndpoints(identity);
    known.reload();
    using coordinators = new Failover(currentEndpoints(this.#asked), { security: identity });
    const terms = { signal: this.#end.signal, repeatable: true, skipsUnsupported: true };
    const answer = await coordinators.call(AuthorityServiceClient, "getTrust", {}, terms);
    const { endpoints: told } = answer;
    if (told === undefined) return;
    // The person may have entered a name or a tunnel by which this host reaches the cluster.
    const reached = known.all("coordinators").filter((endpoint) => endpoint === coordinators.preferred);
    known.learn({ ...told, coordinators: [...reached, ...told.coordinators] }, Date.now());
    if (answer.rotating) this.#rotation = mayChange(identity) ? "followed" : "missed";
    if (!mayChange(identity)) return;
    known.save();
    const { Renewal } = await import("./renewal.ts");
    await new Renewal({ identity, coordinators, endpoints: () => [] }).follow(answer, this.#end.signal);
  }
}

/**
 * Saving replaces the file. That would remove a link, give another user's file to root, and ignore that a file is read-only.
 * The files of a node are its service's to change.
 */
function mayChange({ file, subject }: Identity): boolean {
  if (file === undefined || isNodeRole(subject.role)) return false;
  const stats = lstatSync(file);
  return stats.isFile() && stats.uid === process.getuid?.() && (stats.mode & ownerWrites) !== 0;
}
