/** Finds the set-ups of keepalived in which baton must not change priorities, from its configuration and from its packets. */
import type { IpAddress } from "../../core/flow/address.ts";
import { vrrpProtocol } from "../../host/dataplane/floating/vrrp-rules.ts";
import { listAddresses } from "../../host/kernel/devices/device.ts";
import { openRouteSocket } from "../../host/kernel/routing/rtnetlink.ts";
import { VrrpSocket } from "../../host/kernel/sockets/vrrp-socket.ts";
import type { KeepalivedAddresses } from "../keepalived/addresses.ts";
import { ownerPriority } from "../keepalived/instances.ts";
import { authenticationHeader, rawProtocols } from "../keepalived/presence.ts";
import type { Trouble } from "../peer-paths.ts";
import { type Advertised, advertisedOf } from "../planned/priorities.ts";
import type { Inspection, Obstacle } from "./mover.ts";

const commands = "set mover.drain and mover.resume in the agent's configuration";
const advertisementWaitMs = 5_000;
const pollMs = 100;

export const usesAuthenticationHeader: Trouble = {
  found: "keepalived uses auth_type AH, so baton can't lower its priority, and refuses a drain",
  next: `use auth_type PASS, or ${commands}`,
};

const signs = (who: string): Trouble => ({
  found: `${who} signs its advertisements (auth_hmac), so baton can't change their priority`,
  next: commands,
});

const owns = (who: string): Trouble => ({
  found: `${who} has the priority ${ownerPriority}, at which keepalived does not give way to a peer`,
  next: "give it a priority of at most 254, and reload keepalived",
});

export function keepalivedObstacles({ instances, faults }: KeepalivedAddresses, holdsAny: boolean): Obstacle[] {
  const protocols = rawProtocols();
  const refusals = instances.flatMap(({ place, name, hasHmac, priority }) => {
    const who = `${place}: the instance ${name}`;
    return [hasHmac ? signs(who) : [], priority === ownerPriority ? owns(who) : []].flat();
  });
  const obstacles: Obstacle[] = refusals.map((trouble) => ({ ...trouble, refuses: true }));
  if (protocols.includes(authenticationHeader)) obstacles.push({ ...usesAuthenticationHeader, refuses: holdsAny });
  else if (!protocols.includes(vrrpProtocol))
    obstacles.push({
      found: "keepalived does not run on this host",
      isMoverAbsent: true,
      next: `if another program moves the addresses, ${commands}`,
      refuses: holdsAny,
    });
  const [fault] = faults;
  if (fault !== undefined || (instances.length === 0 && protocols.includes(vrrpProtocol)))
    obstacles.push({
      found: `baton can't read keepalived's configuration: ${fault ? `${fault.place}: ${fault.text}` : "it has found no instance"}`,
      next: "check that  baton floating  lists all of keepalived's addresses, because a drain moves them all",
      refuses: false,
    });
  return obstacles;
}

/**
 * keepalived may run with another configuration than its files have now. This waits for a packet if the files are not readable, and
 * for one of each instance whose checks have weights.
 */
export function inspectAdvertisements(config: KeepalivedAddresses, floating: readonly IpAddress[]): Inspection {
  using routes = openRouteSocket();
  const own = new Set(listAddresses(routes).map(({ address }) => address));
  const isUnknown = config.faults.length > 0 || config.instances.length === 0;
  const waitMs = rawProtocols().includes(vrrpProtocol) ? advertisementWaitMs : 0;
  const weighted = config.instances.filter(({ healthyPriority }) => healthyPriority !== undefined);
  const advertised: Advertised[] = [];
  const socket = new VrrpSocket();
  return {
    advertised,
    async finish({ clock, signal }) {
      const beganMs = clock.monotonicMs();
      for (;;) {
        const all = [...socket.receive()];
        for (const { source, addresses, priority } of all)
          if (priority > 1) advertised.push({ addresses, priority, isOwn: own.has(source) });
        const seen = all.filter(
          ({ source, addresses }) => own.has(source) || addresses.some((address) => floating.includes(address)),
        );
        for (const { source, priority, isSigned } of seen) {
          if (isSigned) return signs(`keepalived at ${source}`);
          if (priority === ownerPriority && own.has(source)) return owns("an instance of the running keepalived");
        }
        const isComplete = isUnknown ? seen.length > 0 : weighted.every((each) => advertisedOf(each, advertised));
        if (isComplete || clock.monotonicMs() - beganMs >= waitMs) return undefined;
        await clock.sleep(pollMs, signal);
      }
    },
    [Symbol.dispose]: () => socket[Symbol.dispose](),
  };
}
