/** Warns about ports at which the source has clients and the target has no listener. */
import { partsOfCheck } from "../api/check.ts";
import { familyOf, type IpAddress } from "../flow/address.ts";
import { type Port, partsOfPort } from "../flow/port.ts";
import type { Listener } from "../node/status.ts";
import type { RemapRecord, RemapState } from "./record.ts";
import { amend } from "./transition.ts";
import type { View } from "./waits.ts";
import type { World } from "./world.ts";

type Route = Pick<RemapRecord, "address" | "source" | "sourcePrivate" | "target" | "targetPrivate">;

/** Linux takes the ports of outgoing connections from here on. */
const outgoingPortMin = 32_768;
const warningsMax = 20;

/** `clientPorts`: the source's own ports of its flows. */
export function listenerWarnings(route: Route, clientPorts: readonly string[], { agents }: World): string[] {
  const { address, source, target } = route;
  const [atSource, atTarget] = [source, target].map((name) => agents.get(name)?.status.listeners);
  if (atSource === undefined || atTarget === undefined) return [];
  const listens = (listeners: readonly Listener[], own: IpAddress, port: string): boolean =>
    listeners.some((one) => one.port === port && takes(one.address, [own, address]));
  return clientPorts
    .filter((port) => !listens(atTarget, route.targetPrivate, port))
    .flatMap((port) => {
      if (listens(atSource, route.sourcePrivate, port))
        return `${source} has clients at ${port}, but nothing listens there at ${target}`;
      const { protocol, number } = partsOfPort(port as Port);
      if (protocol !== "tcp" || number >= outgoingPortMin) return [];
      return `${source} has clients at ${port}, and neither instance has a listener there: if NAT rules serve it, test those of ${target} with the check tcp:${number}`;
    })
    .slice(0, warningsMax);
}

function takes(bound: IpAddress, addresses: readonly IpAddress[]): boolean {
  return addresses.some((address) => bound === address || bound === (familyOf(address) === 4 ? "0.0.0.0" : "::"));
}

/** A port stays in the warnings after its last client has left, because the next one will find no server. */
export function noteListeners<S extends RemapState>(state: S, { world, later }: View): S {
  const { record, live } = state;
  const census = world.agents.get(record.source)?.status.censuses?.find(({ address }) => address === record.address);
  const seen = census?.ports.map(({ name }) => name) ?? [];
  const known = live.clientPorts ?? [];
  if (seen.length + known.length === 0) return state;
  const checked = new Set(live.checks?.flatMap(({ check, passing }) => (passing ? portOfCheck(check) : [])));
  const ports = [...new Set([...known, ...seen])].filter((port) => !checked.has(port));
  const unserved = later.exists ? [] : ports.filter((port) => listenerWarnings(record, [port], world).length > 0);
  const warnings = listenerWarnings(record, unserved, world);
  return amend(state, {
    clientPorts: unserved.slice(0, warningsMax),
    warnings: warnings.length === 0 ? undefined : warnings,
  });
}

function portOfCheck(check: string): string[] {
  const parts = partsOfCheck(check);
  return parts === undefined || parts.kind === "command" ? [] : [`tcp/${parts.port}`];
}
