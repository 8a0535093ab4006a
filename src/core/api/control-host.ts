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

/** The names that `baton init` and `baton join` give to the services of a control host. */
export function serviceNames(host: string): { readonly coordinator: string; readonly tracker: string } {
  return { coordinator: `${host}-coordinator`, tracker: `${host}-tracker` };
}

/** The reverse of {@link serviceNames}. Any other name stays as it is. */
export function hostNameOf(service: string): string {
  const suffix = Object.values(serviceNames("")).find((each) => service.endsWith(each) && service !== each);
  return suffix === undefined ? service : service.slice(0, -suffix.length);
}
