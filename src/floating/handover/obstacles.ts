/** Finds out in advance why this host would refuse a drain. It changes nothing, and asks no peer. */
import { type Census, countOf } from "../census.ts";
import { entryOf } from "../draining.ts";
import type { Mover } from "../movers/mover.ts";
import type { Trouble } from "../peer-paths.ts";
import { type HandoverSettings, moverOf } from "./handover.ts";

export interface Obstacle extends Trouble {
  /** A drain that begins now is refused. Otherwise it only warns, for example because this host holds no address. */
  readonly refuses: boolean;
}

/** It needs no agent. */
export function findObstacles(census: Census, settings: HandoverSettings): Obstacle[] {
  const mover = moverOf(settings);
  const refuses = settings.served.some(({ address }) => census.holds(address));
  const obstacle = mover.obstacle();
  return [...(obstacle ? [{ ...obstacle, refuses }] : []), ...findUnkept(mover, census, settings)];
}

/** The addresses that the mover holds here, and that baton lacks. An inner gateway's has no connections, and may move. */
function findUnkept(mover: Mover, census: Census, { served, atShutdown }: HandoverSettings): Obstacle[] {
  const unkept = mover.addresses().filter((address) => entryOf(address, served) === undefined && census.holds(address));
  if (unkept.length === 0) return [];
  const hasConnections = (): boolean =>
    [...census.connections(unkept.map((address) => ({ address, peers: [] }))).values()].some(
      (each) => countOf(each) > 0,
    );
  return [
    {
      found: `a drain also moves ${unkept.join(", ")}, whose connections baton does not keep`,
      next: "if clients use such an address, run  baton floating add --from keepalived  on each host",
      refuses: !atShutdown && hasConnections(),
    },
  ];
}
