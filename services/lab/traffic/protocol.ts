/**
 * The protocols between the measuring client and the measured server, and the commands for the client.
 *
 * Neither program imports anything from baton, because they verify baton.
 *
 * The server's ports. Except on the HTTP port, the server first sends its name and a newline.
 * - echo: sends back what it receives
 * - push: receives "push <milliseconds>\n", then sends "<number>\n" at that interval, starting with 0
 * - upload: receives the content of content.ts, answers "<bytes so far>\n" at least once every 64 KiB, and
 *   "bad <position>\n" at the first wrong byte
 * - http: GET /whoami (returns the name), GET /lines (for people: an endless response with the name and a number each second),
 *   GET /content?rate=<bytes per second, 0 for full speed> with a Range, and
 *   GET /push?every=<ms> with an upgrade to WebSocket: a text frame with the name, then frames with numbers from 0
 * - datagrams (UDP): answers each datagram with "<name> <datagram>"
 */

export const ports = { echo: 7000, push: 7001, upload: 7002, datagrams: 7003, http: 8080 } as const;

/** Kinds of long connections. */
export const kinds = ["echo", "push", "websocket", "download", "upload"] as const;
export type Kind = (typeof kinds)[number];

export const portOf: Readonly<Record<Kind, number>> = {
  echo: ports.echo,
  push: ports.push,
  websocket: ports.http,
  download: ports.http,
  upload: ports.upload,
};

/** Bytes of an upload after which the server must acknowledge, at the latest. */
export const acknowledgeEveryBytes = 65_536;

export interface OpenCommand {
  readonly do: "open";
  readonly group: string;
  readonly kind: Kind;
  readonly to: string;
  readonly count: number;
  /** echo, push, websocket: milliseconds between two messages; 0 or absent for an idle echo connection. */
  readonly intervalMs?: number;
  /** download, upload: bytes per second for each connection; 0 or absent for full speed. */
  readonly bytesPerSecond?: number;
  /** Local address. If absent, the kernel chooses. */
  readonly from?: string;
  /** Local port of the first connection; the others use the ports after it. If absent, the kernel chooses. */
  readonly fromPort?: number;
  /** Time within which the server must greet a new connection. */
  readonly timeoutMs?: number;
  /** Answer at once, not when all connections are open or have failed. */
  readonly eager?: boolean;
}

export interface DatagramsCommand {
  readonly do: "datagrams";
  readonly group: string;
  readonly to: string;
  /** Local address. If absent, the kernel chooses. */
  readonly from?: string;
  /** By default the server's own. */
  readonly port?: number;
  readonly count: number;
  /** Time between two datagrams of a flow. */
  readonly intervalMs: number;
  /** Time between the beginnings of two flows; absent: all begin at once. */
  readonly apartMs?: number;
}

export interface DatagramSummary {
  readonly flows: number;
  readonly sent: number;
  /** Answers from another address or port than was asked. */
  readonly foreign: number;
  /** When the datagrams without an answer were sent, CLOCK_MONOTONIC. */
  readonly lostAtMs: readonly number[];
  /** Number of flows by the names of the servers that have answered: "vm-a", or "vm-a, vm-b" for both. */
  readonly servers: Readonly<Record<string, number>>;
}

export type Command =
  | OpenCommand
  | DatagramsCommand
  /** Drops the records of a closed group. The time for each command grows with the number of records. */
  | { readonly do: "forget"; readonly group: string }
  /** Reports on a group of UDP flows. `end`: ends them first, and waits for the last answers. */
  | { readonly do: "collect"; readonly group: string; readonly end: boolean }
  /** Exchanges one message on each idle echo connection. Answers when all are done or have failed. */
  | { readonly do: "ping"; readonly group: string }
  /**
   * Closes connections with a FIN from both ends. Answers when all connections of the group, or of one kind in it, are
   * closed or have failed.
   */
  | { readonly do: "close"; readonly group: string; readonly kind?: Kind }
  /** Closes connections with a RST. */
  | { readonly do: "reset"; readonly group: string }
  /** Starts a new measurement of silences. */
  | { readonly do: "mark" }
  /** Opens short HTTP connections, each from a new local port, until "rest". */
  | { readonly do: "visit"; readonly to: string; readonly everyMs: number }
  | { readonly do: "rest" }
  | { readonly do: "report"; readonly group?: string; readonly records?: boolean };

export type State = "connecting" | "open" | "closing" | "closed" | "failed";

/** What one connection saw. Times are CLOCK_MONOTONIC, milliseconds. */
export interface ConnectionRecord {
  readonly id: number;
  readonly group: string;
  readonly kind: Kind;
  readonly localPort: number;
  /** Name that the server at the other end has sent. */
  readonly server: string;
  readonly state: State;
  readonly messages: number;
  /** Correct bytes that were received or, for an upload, acknowledged. */
  readonly bytes: number;
  /** Longest time without a message since the last mark, less the normal interval between messages. */
  readonly longestSilenceMs: number;
  readonly silentFromMs: number;
  readonly openedAtMs: number;
  readonly endedAtMs?: number;
  /** Why the state is "failed": "reset", "ended by the server", "sequence: received 7 after 5", … */
  readonly failure?: string;
}

export interface KindSummary {
  readonly group: string;
  readonly kind: Kind;
  readonly count: number;
  readonly states: Readonly<Partial<Record<State, number>>>;
  readonly servers: Readonly<Record<string, number>>;
  readonly failures: Readonly<Record<string, number>>;
  readonly messages: number;
  readonly bytes: number;
  readonly longestSilenceMs: number;
}

/** One short HTTP connection. */
export interface Visit {
  readonly atMs: number;
  readonly tookMs: number;
  /** Absent if the visit has failed. */
  readonly localPort?: number;
  readonly server?: string;
  readonly failure?: string;
}

export interface Report {
  readonly nowMs: number;
  readonly kinds: readonly KindSummary[];
  readonly records: readonly ConnectionRecord[];
  readonly visits: readonly Visit[];
  /**
   * Longest time for which the measuring process itself was delayed since the last mark. Shorter silences do not count.
   */
  readonly ownDelayMs: number;
}
