/** The table of events. Each happens to both pairs at the same time. */
import {
  connectFromDrained,
  drain,
  drainHung,
  drainUnready,
  failCheckInUpgrade,
  move,
  preempt,
  resume,
} from "./drains.ts";
import type { Terms } from "./judgement.ts";
import { hosts } from "./layout.ts";
import type { Pair } from "./pair.ts";

/** The state of the host that does not hold the address. */
export type Standby = "healthy" | "drained" | "faulty" | "off";

export interface PairEvent extends Terms {
  /** Default: a healthy or drained standby, which stays as it is. */
  readonly needs?: readonly Standby[];
  readonly leaves?: Standby;
  /** The operator uses one of baton's commands. Afterwards the hosts need not rest. */
  readonly isPlanned?: true;
  readonly needsTrait?: string;
  /** The hosts lack baton's rules for a moment, so its packets reach their firewalls. */
  readonly removesRules?: true;
  /** The clients leave, so no event can follow, and no seed draws this one. */
  readonly isLast?: true;
  happen(pair: Pair): Promise<unknown>;
}

const pauseMs = 3_000;
/** Long enough for the other host to take the address, and for every client to notice that. */
const holderPauseMs = 5_000;
const deadAfterMs = 15_000;
const operatorMs = 15_000;
/** From the end of the services to the end of the power. */
const shutdownMs = 2_000;

const failedCheck = (signal: NodeJS.Signals): PairEvent => ({
  moves: true,
  leaves: "faulty",
  async happen(pair) {
    pair.machines.signal(pair.holder, "server", signal);
    await pair.untilHeldBy(pair.standby);
  },
});

const table = {
  move: { needs: ["healthy"], moves: true, keeps: "all", happen: move },
  /** The standby takes the address with a higher priority. After a move, this is the move back. */
  preempt: { needs: ["healthy"], moves: true, keeps: "all", happen: preempt },
  drain: { needs: ["healthy"], leaves: "drained", isPlanned: true, moves: true, keeps: "all", happen: drain },
  resume: { needs: ["drained"], leaves: "healthy", isPlanned: true, moves: true, keeps: "all", happen: resume },
  "drain-hung": { needs: ["healthy"], leaves: "faulty", isPlanned: true, moves: true, operatorMs, happen: drainHung },
  /** The standby's servers have ended unnoticed, and baton must refuse the drain. */
  "drain-unready": { needs: ["healthy"], leaves: "faulty", isPlanned: true, happen: drainUnready },
  "drained-connects": { needs: ["drained"], happen: connectFromDrained },
  "check-fails-in-upgrade": {
    needs: ["drained"],
    needsTrait: "weighted-check",
    leaves: "faulty",
    happen: failCheckInUpgrade,
  },
  "backend-fails": {
    needsTrait: "error-pages",
    moves: true,
    leaves: "faulty",
    async happen(pair) {
      await pair.machines.sh("switch", `ip link set ${pair.holder}-inner down`);
      await pair.untilHeldBy(pair.standby);
    },
  },
  "server-stops": failedCheck("SIGKILL"),
  "server-hangs": failedCheck("SIGSTOP"),
  "crash-holder": {
    moves: true,
    leaves: "off",
    happen: (pair) => Promise.all([pair.machines.powerOff(pair.holder), pair.untilHeldBy(pair.standby)]),
  },
  "crash-standby": {
    needs: ["healthy", "drained", "faulty"],
    leaves: "off",
    silenceMs: deadAfterMs,
    happen: (pair) => pair.machines.powerOff(pair.standby),
  },
  "pause-standby": {
    keeps: "all",
    // The commands that begin and end the pause take time too.
    silenceMs: pauseMs + 1_000,
    happen: (pair) => pair.machines.pause(pair.standby, () => pair.machines.pass(pauseMs)),
  },
  "pause-holder": {
    moves: true,
    async happen(pair) {
      const { holder, standby, machines } = pair;
      await machines.pause(holder, () => Promise.all([machines.pass(holderPauseMs), pair.untilHeldBy(standby)]));
      await pair.untilState(standby, "BACKUP");
      await pair.untilHeldBy(holder);
    },
  },
  "reboot-standby": {
    needs: ["healthy", "drained", "faulty", "off"],
    leaves: "healthy",
    async happen(pair) {
      for (const role of ["keepalived", "server", "agent"] as const) await pair.machines.stop(pair.standby, role);
      await pair.machines.pass(shutdownMs);
      await pair.machines.powerOff(pair.standby);
      await pair.machines.pass(shutdownMs);
      await pair.bootAgain(pair.standby);
    },
  },
  "flush-rules": {
    keeps: "tcp",
    removesRules: true,
    happen: (pair) => Promise.all(hosts.map((host) => pair.loadRules(host))),
  },
  /** Later reloads and boots use the saved file too. */
  "reload-saved": {
    keeps: "tcp",
    removesRules: true,
    async happen(pair) {
      for (const host of hosts) {
        await pair.machines.sh(
          host,
          `{ echo flush ruleset; nft list ruleset; } >${pair.place(host).file("nftables.conf")}`,
        );
        await pair.loadRules(host);
      }
    },
  },
  wait: { isLast: true, happen: async (pair) => await pair.baton?.untilFree(pair.place(pair.standby)) },
} satisfies Record<string, PairEvent>;

export type EventName = keyof typeof table;
export const events: Readonly<Record<EventName, PairEvent>> = table;
