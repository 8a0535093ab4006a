/** What a drain tells the operator while it waits: how its hook has ended, who holds the connections, and what to do (SPEC V33). */
import { activities, type DrainHookReport, type DrainStatus, type HeldConnections } from "../api/drain.ts";
import { counted, formatCount } from "../api/units.ts";
import { partsOfPort } from "../flow/port.ts";
import type { DrainLimits } from "./drain-story.ts";
import type { HostFacts } from "./facts.ts";

/** A reload makes these programs close their keep-alive connections. Their units have the same names. */
const reloaded: readonly string[] = ["nginx", "haproxy"];

const topicsMax = 100;

/** For a drain whose deadline has passed. */
export const lateAdvice =
  "wait longer, let the server close its connections (see the setting drainHook), or reset them with --on-deadline cut";

/** For the end of a drain. */
export function hookNotice({ host, drainStatus }: HostFacts): string[] {
  const { state, message } = drainStatus?.hook ?? {};
  if (state === "running") return [`The drainHook of ${host} is still running.`];
  return state === "failed" ? [`The drainHook of ${host} has failed, and baton goes on without it: ${message}`] : [];
}

export function vanishedNotice({ host, drainStatus }: HostFacts): string[] {
  const ports = drainStatus?.hook.vanishedPorts?.join(", ");
  if (ports === undefined) return [];
  return [
    `After the drainHook, a server of ${host} has stopped listening at ${ports}. Its connections have probably broken. Let the hook send a signal that the server handles, and that ends no other process of its unit.`,
  ];
}

interface NewsOptions extends DrainLimits {
  /** Nobody can act on advice then. */
  readonly atShutdown?: boolean | undefined;
}

/** Returns the lines of each status that are news. Other numbers alone are none. */
export class DrainNews {
  readonly #host: string;
  readonly #options: NewsOptions;
  readonly #topics = new Set<string>();

  constructor(host: string, options: NewsOptions = {}) {
    this.#options = options;
    this.#host = host;
  }

  linesOf(status: DrainStatus | undefined): string[] {
    if (status === undefined) return [];
    const { hook, held } = status;
    const kinds = held.map(
      (one) => `${one.program} ${isTcp(one)} ${activities.filter((activity) => one[activity] > 0)}`,
    );
    return [
      ...this.#once(hook.state, this.#hookLines(status)),
      ...vanishedNotice({ host: this.#host, drainStatus: status }).flatMap((line) => this.#once(line, [line])),
      ...this.#once(
        `${hook.state} ${[...new Set(kinds)].sort()}`,
        held.length === 0 ? [] : [...heldLines(this.#host, status), ...adviceLines(status, this.#options)],
      ),
    ];
  }

  /** Leaves out a notice that {@link linesOf} has returned. */
  untold(notices: readonly string[]): string[] {
    return notices.filter((notice) => !this.#topics.has(notice));
  }

  #hookLines(drainStatus: DrainStatus): string[] {
    const host = this.#host;
    if (drainStatus.hook.state === "done") return [`The drainHook of ${host} has run.`];
    const lines = drainStatus.hook.state === "failed" ? hookNotice({ host, drainStatus }) : [];
    for (const line of lines) this.#topics.add(line);
    return lines;
  }

  #once(topic: string, lines: string[]): string[] {
    if (lines.length === 0 || this.#topics.has(topic) || this.#topics.size >= topicsMax) return [];
    this.#topics.add(topic);
    return lines;
  }
}

const isTcp = ({ port }: HeldConnections): boolean => partsOfPort(port).protocol === "tcp";

function heldLines(host: string, { held, isSample }: DrainStatus): string[] {
  return [
    `The number of connections at ${host} does not fall${isSample ? ". Of a sample" : ""}:`,
    ...held.map((one) => `  ${heldText(one)}`),
  ];
}

/** What harms no client comes first. */
function adviceLines({ hook, held }: DrainStatus, { atShutdown, onDeadline, closeIdle }: NewsOptions): string[] {
  if (atShutdown) return [];
  const tcp = held.filter(isTcp);
  const living = tcp.find(({ busy, idle }) => busy + idle > 0);
  return [
    ...(living === undefined ? [] : [remedyOf(living.program, hook, held)]),
    ...(tcp.length < held.length
      ? ["A UDP flow ends when it has been silent for some time, by default two minutes."]
      : []),
    ...(closeIdle === undefined && tcp.some(({ idle, vanished }) => idle + vanished > 0)
      ? [
          "To reset only idle and vanished clients, add --close-idle 1m. A download that pauses for so long counts as idle.",
        ]
      : []),
    ...(onDeadline === "cut" ? [] : ["To reset them all, add --deadline 1m --on-deadline cut."]),
  ];
}

function heldText(one: HeldConnections): string {
  const subject = `${one.program || "An unknown program"} holds`;
  if (!isTcp(one)) return `${subject} ${counted(one.busy, "UDP flow")} at ${one.port}.`;
  const parts = activities.flatMap((activity) =>
    one[activity] > 0 ? `${formatCount(one[activity])} ${activity}` : [],
  );
  return `${subject} ${counted(one.busy + one.idle + one.vanished, "connection")} at ${one.port}: ${parts.join(", ")}.`;
}

/** Flows count as the program's if one of the two names is unknown. */
function mayHoldUdpFlows(program: string, held: readonly HeldConnections[]): boolean {
  return held.some((one) => !isTcp(one) && (one.program === program || one.program === "" || program === ""));
}

function remedyOf(program: string, { state }: DrainHookReport, held: readonly HeldConnections[]): string {
  if (mayHoldUdpFlows(program, held) && state !== "running" && state !== "done") {
    const warning = `Wait for downloads. Don't reload ${program || "the server"} while it holds UDP flows: a reload can break QUIC connections, such as those of HTTP/3.`;
    return state === "waiting"
      ? `${warning} The drainHook has not run. With afterUdpFlows, it waits until those flows have ended.`
      : warning;
  }
  const how = reloaded.includes(program)
    ? `: run  systemctl reload ${program}  on that host`
    : ", as in a graceful restart";
  const advice = `Wait for downloads. If they are keep-alive connections, let ${program || "the server"} close them${how}.`;
  const remedies: Record<DrainHookReport["state"], string> = {
    none: `${advice} The agent's setting drainHook does that in every drain.`,
    waiting: `${advice} The drainHook has not run: it waits until all addresses are served elsewhere, and the agent reads the setting only at its start.`,
    running: "The drainHook is still running.",
    done: `The drainHook has not ended them. Wait for downloads, and let ${program || "the server"} close WebSockets and other streams.`,
    failed: advice,
  };
  return remedies[state];
}
