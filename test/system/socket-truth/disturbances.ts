/** The table of disturbances: what happens to the instances while connections live. Each act has one. */
import { setTimeout as delay } from "node:timers/promises";
import type { Site } from "./site.ts";
import { setSysctl } from "./truth/kernel.ts";
import type { Dice } from "./truth/scene.ts";
import { flushEntries, removeExpiredEntries } from "./truth/tracking-table.ts";

export interface Disturbance {
  readonly name: string;
  /** `entries`: it touches only connection tracking. */
  readonly concerns: "entries" | "agent" | "holder";
  /** Begins with its act, and notes in the site's log what may excuse a difference. */
  disturb(site: Site, dice: Dice): Promise<void>;
}

const expiry = { timeoutSeconds: 3, lastsSeconds: 10 };
const shortenedStates = ["established", "fin_wait", "close_wait", "last_ack", "time_wait"];

/** By then most lives of the act have begun, and few have ended. */
const midAct = (dice: Dice): Promise<void> => delay(dice.between(2_000, 4_500));

function restart(name: string, how: "killService" | "stopService"): Disturbance {
  return {
    name,
    concerns: "agent",
    async disturb(site, dice) {
      const instance = dice.pick([site.holder.instance, site.holder.instance, site.other]).name;
      await midAct(dice);
      const fromMs = Date.now();
      await site.cluster.endAgent(instance, how);
      await delay(dice.between(0, 2_000));
      await site.cluster.startAgent(instance);
      site.log.outages.push({ instance, period: [fromMs, Date.now()] });
    },
  };
}

export const disturbances: readonly [Disturbance, ...Disturbance[]] = [
  {
    name: "entries are flushed",
    concerns: "entries",
    async disturb({ entryGate, instances, log }, dice) {
      for (let flush = 0; flush < 2; flush++) {
        await midAct(dice);
        await entryGate.change(() => {
          const fromMs = Date.now();
          for (const { namespace } of instances) flushEntries(namespace);
          log.entryLosses.push({ period: [fromMs, Date.now()], silenceMs: 0 });
        });
      }
    },
  },
  {
    name: "entries expire",
    concerns: "entries",
    async disturb({ instances, log }) {
      const fromMs = Date.now();
      {
        using usualTimeouts = new DisposableStack();
        for (const { namespace } of instances)
          for (const state of shortenedStates) {
            const name = `netfilter/nf_conntrack_tcp_timeout_${state}`;
            const usual = setSysctl(namespace, name, `${expiry.timeoutSeconds}`);
            usualTimeouts.defer(() => void setSysctl(namespace, name, usual));
          }
        for (let second = 0; second < expiry.lastsSeconds; second++) {
          await delay(1_000);
          for (const { namespace } of instances) removeExpiredEntries(namespace);
        }
      }
      // An entry keeps its short timeout until its next packet.
      const timeoutMs = expiry.timeoutSeconds * 1_000;
      log.entryLosses.push({ period: [fromMs, Date.now() + timeoutMs], silenceMs: timeoutMs - 100 });
      await delay(timeoutMs);
    },
  },
  restart("an agent crashes", "killService"),
  restart("an agent restarts", "stopService"),
  {
    name: "the address moves",
    concerns: "holder",
    async disturb(site, dice) {
      await midAct(dice);
      await site.holderGate.change(async () => {
        const instance = site.other;
        site.holder = { instance, localAddress: await site.traits.kind.move(site, instance) };
      });
    },
  },
];
