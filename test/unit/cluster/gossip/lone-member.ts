/** The parts of the member n0 without a network. A test calls them, and reads their effects. */

import { type GossipConfig, lanConfig } from "../../../../src/cluster/gossip/config.ts";
import { noCounts } from "../../../../src/cluster/gossip/counters.ts";
import type { Effect } from "../../../../src/cluster/gossip/effect.ts";
import { LoadLane } from "../../../../src/cluster/gossip/load-lane.ts";
import type { MemberProfile } from "../../../../src/cluster/gossip/member.ts";
import type { Alive, Dead, Rumour, Suspect } from "../../../../src/cluster/gossip/message.ts";
import { Packets } from "../../../../src/cluster/gossip/packets.ts";
import { Roster } from "../../../../src/cluster/gossip/roster.ts";
import { Sequence } from "../../../../src/cluster/gossip/sequence.ts";
import { profileOf, seeded } from "./small-cluster.ts";

export class LoneMember {
  readonly counters = noCounts();
  readonly roster: Roster;
  readonly loads: LoadLane;
  readonly packets: Packets;
  readonly sequence = new Sequence(() => 0);
  random = seeded(7);

  /** It knows n1 to n`others`, whose slots are their numbers. */
  constructor(others: number, config: Partial<GossipConfig> = {}) {
    this.roster = new Roster({ ...lanConfig, ...config }, profileOf(0), () => this.random(), this.counters, []);
    this.loads = new LoadLane(this.roster);
    this.packets = new Packets(this.roster, this.loads);
    this.roster.announce(profileOf(0), 0);
    for (let index = 1; index <= others; index++) this.roster.introduce(profileOf(index), 0);
    this.rumours();
  }

  hear(nowMs: number, ...rumours: readonly Rumour[]): this {
    for (const rumour of rumours) this.roster.apply(rumour, nowMs);
    return this;
  }

  /** Takes the rumours that wait to be spread. */
  rumours(): Rumour[] {
    const taken: Rumour[] = [];
    this.roster.rumours.take(Infinity, Infinity, 1, taken);
    return taken;
  }

  /** Takes the effects. */
  did(): string[] {
    return this.roster.effects.splice(0).map(effectText);
  }
}

export function effectText(effect: Effect): string {
  if (effect.kind === "event") return `${effect.event.member.profile.name} ${effect.event.kind}`;
  if (effect.kind !== "send" && effect.kind !== "dial") return effect.kind;
  const messages = effect.kind === "send" ? effect.messages : [effect.message];
  return `${messages.map(({ kind }) => kind).join("+")} to n${/(\d+):/.exec(effect.to)?.[1]}`;
}

export const alive = (index: number, incarnation: number, more: Partial<MemberProfile> = {}): Alive => ({
  kind: "alive",
  incarnation,
  profile: { ...profileOf(index), ...more },
});
export const suspect = (index: number, incarnation = 1, from = "n2"): Suspect => ({
  kind: "suspect",
  incarnation,
  name: `n${index}`,
  from,
});
export const dead = (index: number, incarnation = 1, from = "n9"): Dead => ({
  ...suspect(index, incarnation, from),
  kind: "dead",
});
export const left = (index: number): Dead => dead(index, 1, `n${index}`);
