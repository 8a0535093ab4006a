/** What a restored host replaces: the saved host, and all other control hosts of its cluster. Pure. */
import type { IdentityContent } from "../../../src/cluster/authority/identity.ts";
import type { Subject } from "../../../src/cluster/authority/role.ts";
import { serverNames } from "../../../src/cluster/authority/server-names.ts";
import type { CoordinatorConfig } from "../../../src/coordinator/config.ts";
import { parsedOr, planSchema } from "../../../src/coordinator/control-hosts/plan.ts";
import { parseIpAddress } from "../../../src/core/flow/address.ts";
import { parseEndpoint } from "../../../src/runtime/endpoint.ts";
import type { SavedHost } from "./archive.ts";

/** The kind of the access records that describe control hosts. */
export const planKind = "control";

export interface LostHosts {
  /** Members know a coordinator and a NATS server at each of these. */
  readonly addresses: readonly string[];
  /** Endpoints of all coordinators that the saved host knew. */
  readonly coordinators: readonly string[];
  /** The services of the control hosts. */
  readonly services: readonly Subject[];
  /** The access records without the plans of the control hosts. */
  readonly records: Readonly<Record<string, string>>;
}

export function lostHosts(saved: SavedHost, config: CoordinatorConfig): LostHosts {
  const entries = Object.entries(saved.authority?.records ?? {});
  const isPlan = ([key]: readonly [string, string]): boolean => key.startsWith(`${planKind}.`);
  const plans = entries.filter(isPlan).flatMap(([, text]) => parsedOr(planSchema, text) ?? []);
  const hosts = plans.toSorted((a, b) => b.number - a.number)[0]?.hosts ?? [];
  const coordinators = [
    ...[config.advertise ?? "", ...config.listen],
    ...identitiesOf(saved).flatMap((identity) => identity.coordinators),
    ...hosts.map(({ endpoints }) => endpoints.coordinator),
  ];
  return {
    addresses: [...new Set([saved.address, ...hosts.map(({ address }) => address)])],
    coordinators: [...new Set(coordinators)].filter((text) => parseEndpoint(text)?.kind === "tcp"),
    services: hosts.flatMap(({ coordinator, tracker }): Subject[] => [
      { role: "coordinator", name: coordinator },
      ...(tracker === undefined ? [] : [{ role: "tracker", name: tracker } as const]),
    ]),
    records: Object.fromEntries(entries.filter((entry) => !isPlan(entry))),
  };
}

/** The archive's checksums cover the texts, and the services of the saved host have run with them. */
export function identitiesOf({ services }: SavedHost): IdentityContent[] {
  return services.flatMap(({ identity }) => (identity === undefined ? [] : (JSON.parse(identity) as IdentityContent)));
}

/** The host names in the coordinator's settings. DNS may now lead them to the restored host. */
export function hostNames({ advertise = "unix:", listen, nats }: CoordinatorConfig): string[] {
  return serverNames([advertise, ...listen, ...nats.servers]).filter((name) => parseIpAddress(name) === undefined);
}
