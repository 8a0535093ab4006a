/** Decides whether clients were worse off in an event with baton than in the control, which has no baton. Pure. */

/** A pooled connection is idle during an event, and in use afterwards. */
export type ClientKind =
  | "tcp"
  | "pooled"
  | "udp"
  | "new-tcp"
  | "new-udp"
  | "session"
  | "writer"
  | "subscriber"
  | "http"
  | "stream"
  | "queued"
  | "new-hasty";

/** What happened to one client in one event. */
export interface Figures {
  /** The longest time from a request to the next useful answer, on any connection. */
  readonly waitMs: number;
  readonly breaks: number;
  readonly earlierBreaks: number;
  /** New flows that got no answer. */
  readonly failures: number;
  /** When the event began, the client still had a connection at the old holder. */
  readonly isKept: boolean;
  /** When the event began, the standby's server answered the client. So a cut at the holder can't end its connection. */
  readonly isAtStandby: boolean;
}

export interface GroupFigures {
  readonly name: string;
  readonly kind: ClientKind;
  /** The set-up allows baton to end these connections in a planned move. */
  readonly mayLetGo: boolean;
  readonly control: readonly Figures[];
  readonly subject: readonly Figures[];
}

/** What an event demands and allows. */
export interface Terms {
  readonly moves?: true;
  /** The connections that must survive. */
  readonly keeps?: "all" | "tcp" | undefined;
  /** For how long baton may wait for the old holder. */
  readonly silenceMs?: number;
  /** The time in which an operator reads a warning and acts on it. */
  readonly operatorMs?: number;
  /** How much later keepalived moved the address in the subject than in the control. */
  readonly lagMs?: number;
  /** baton must make no difference: it may neither keep a connection nor wait for a host. */
  readonly isResting?: boolean;
}

export interface Finding {
  readonly rule: "waited" | "broke" | "not-kept" | "new-flows" | "banned" | "event-failed";
  readonly about: string;
  readonly text: string;
}

export const laterMsMax = 4_000;
/** The two pairs don't see an event at exactly the same time. Three new flows are 600 ms. */
const moreFailuresMax = 3;
/** The new flows of 4 s. */
const moreFailuresInMoveMax = 20;
/** The pairs run their track scripts once a second, but not at the same moment. A longer lag counts against baton. */
const lagMsMax = 1_000;
const firstRetransmissionMs = 210;

/** TCP doubles its timeout, so a client notices the end of a silence only at its next retransmission. */
export function retransmissionAfterMs(silenceMs: number): number {
  return firstRetransmissionMs * (2 ** Math.ceil(Math.log2(silenceMs / firstRetransmissionMs + 1)) - 1);
}

const most = (clients: readonly Figures[], figure: (client: Figures) => number): number =>
  Math.max(0, ...clients.map(figure));
const allBreaks = ({ breaks, earlierBreaks }: Figures): number => breaks + earlierBreaks;

/** Returns what is wrong for this client, or false. Chance decides which client of a group fares worst, so that one is the measure. */
type Rule = (client: Figures, group: GroupFigures, terms: Terms) => string | false;

const waited: Rule = (client, { control, kind }, { silenceMs = 0, lagMs = 0, operatorMs = 0 }) => {
  const controlMs = most(control, ({ waitMs }) => waitMs);
  const forOldHolderMs = kind === "udp" ? silenceMs : retransmissionAfterMs(silenceMs);
  const byChanceMs = kind === "pooled" ? 0 : Math.min(Math.max(lagMs, 0), lagMsMax);
  const limitMs =
    Math.max(controlMs + byChanceMs, client.isKept ? forOldHolderMs : 0, kind.startsWith("new-") ? 0 : operatorMs) +
    laterMsMax;
  return client.waitMs > limitMs && `waited at least ${client.waitMs} ms, and ${controlMs} ms in the control`;
};

/**
 * A connection that the control lost in an earlier event, or that hangs there, may break. So may one that the operator cuts: that is
 * the one which the client had at the holder when the event began.
 */
const broke: Rule = (client, { control }, { operatorMs }) => {
  const cut = operatorMs !== undefined && !client.isAtStandby ? 1 : 0;
  return (
    client.breaks > cut &&
    control.every(({ breaks, waitMs }) => breaks === 0 && waitMs <= laterMsMax) &&
    allBreaks(client) - cut > most(control, allBreaks) &&
    "lost a connection that survived in the control"
  );
};

const notKept: Rule = (client, { kind, mayLetGo }, { keeps, silenceMs = 0 }) =>
  !mayLetGo &&
  (keeps === "all" || (keeps === "tcp" && kind !== "udp")) &&
  !kind.startsWith("new-") &&
  (client.breaks > 0 || client.waitMs > retransmissionAfterMs(silenceMs) + 2 * laterMsMax) &&
  "lost a connection that baton must keep";

const newFlows: Rule = (client, { control }, { moves }) => {
  const inControl = most(control, ({ failures }) => failures);
  return (
    client.failures > inControl + (moves ? moreFailuresInMoveMax : moreFailuresMax) &&
    `lost ${client.failures} new flows, and ${inControl} in the control`
  );
};

const rules = [
  ["waited", waited],
  ["broke", broke],
  ["not-kept", notKept],
  ["new-flows", newFlows],
] as const;

export function judge(groups: readonly GroupFigures[], terms: Terms): readonly Finding[] {
  if (!terms.isResting) return findingsOf(groups, terms);
  const { keeps: _, ...plain } = { ...terms, silenceMs: 0 };
  const swapped = groups.map((group) => ({
    ...group,
    name: `${group.name}, with the pairs swapped`,
    control: group.subject,
    subject: group.control,
  }));
  return [...findingsOf(groups, plain), ...findingsOf(swapped, { ...plain, lagMs: -(terms.lagMs ?? 0) })];
}

function findingsOf(groups: readonly GroupFigures[], terms: Terms): readonly Finding[] {
  return groups.flatMap((group) =>
    rules.flatMap(([rule, test]) => {
      const faults = group.subject.flatMap((client) => test(client, group, terms) || []);
      return faults.length === 0
        ? []
        : [{ rule, about: group.name, text: `${faults.length} of ${group.subject.length} ${faults[0]}` }];
    }),
  );
}
