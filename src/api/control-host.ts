/** The hosts that run a coordinator, a tracker and a NATS server. */

export interface ControlHostView {
  readonly name: string;
  readonly address: string;
  /** Name of its NATS server. */
  readonly server: string;
  readonly hasStore: boolean;
  readonly leaving: boolean;
}

export interface ControlHostList {
  /** Empty until a second control host is invited. */
  readonly hosts: readonly ControlHostView[];
  /** What a change of the hosts does or waits for. Empty if none is under way. */
  readonly change: string;
  /** The store moves, or is about to. */
  readonly moving: boolean;
  /** The answering coordinator's own host was removed, so the other fields are outdated. */
  readonly ownHostRemoved: boolean;
}
