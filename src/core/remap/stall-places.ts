/** The points on the way of an old connection's packets, and the places between them at which packets can be lost. */

export interface WayNames {
  readonly source: string;
  /** The instance that forwards the old connections. */
  readonly target: string;
  /** The instance from which the answers leave for the gateways. */
  readonly exit: string;
}

/** Packets of one direction: at the first and the last hook of one host, and then of the other. */
export interface WayCounts {
  /** Packets at the first point. */
  readonly packets: number;
  /** Bytes at each point. Packets can't be compared, because hosts merge and split them. */
  readonly bytes: readonly [number, number, number, number];
}

/** Towards the server, and towards the client. */
export const directions = ["on", "back"] as const;
export type Direction = (typeof directions)[number];

/** The part of the way that follows the point with this index. */
export interface Section {
  readonly direction: Direction;
  readonly after: 0 | 1 | 2;
}

interface PlaceRow {
  /** Absent if no counter follows the place, or none precedes it. */
  readonly section?: Section;
  /** Where an operator should look first. */
  readonly host: keyof WayNames;
  readonly text: (names: WayNames) => string;
}

const rows = {
  "from-clients": {
    host: "target",
    text: ({ source, target }) =>
      `clients' packets are lost before ${target}: ${source} retransmits, and none arrives; clients that only receive may also be missing its packets`,
  },
  "in-target": {
    section: { direction: "on", after: 0 },
    host: "target",
    text: ({ source, target }) => `clients' packets are lost in ${target}: they arrive, and don't leave for ${source}`,
  },
  "to-source": {
    section: { direction: "on", after: 1 },
    host: "source",
    text: ({ source, target }) => `clients' packets are lost between ${target} and ${source}`,
  },
  "in-source": {
    section: { direction: "on", after: 2 },
    host: "source",
    text: ({ source }) => `clients' packets are lost in ${source}: they arrive, and don't reach the server`,
  },
  "behind-source": {
    host: "source",
    text: ({ source }) =>
      `nothing takes clients' data at ${source}: its server doesn't read it, or its containers or backends don't acknowledge it`,
  },
  "back-in-source": {
    section: { direction: "back", after: 0 },
    host: "source",
    text: ({ source }) => `answers are lost in ${source}: they don't leave it, or take a wrong route`,
  },
  "back-to-target": {
    section: { direction: "back", after: 1 },
    host: "target",
    text: ({ source, target }) => `answers are lost between ${source} and ${target}`,
  },
  "back-in-target": {
    section: { direction: "back", after: 2 },
    host: "target",
    text: ({ target }) => `answers are lost in ${target}: they arrive, and don't leave for the clients`,
  },
  "back-to-clients": {
    host: "exit",
    text: ({ exit }) => `answers are lost after ${exit}, on the way to the clients: clients' packets still arrive`,
  },
  unlocated: {
    host: "source",
    text: ({ source }) => `packets are lost in ${source}, or between it and the clients: most connections retransmit`,
  },
} as const satisfies Record<string, PlaceRow>;

export type StallPlace = keyof typeof rows;

export const places: Readonly<Record<StallPlace, PlaceRow>> = rows;

/** The places that have a counter before and after them, in the order of the way. */
export const sections = (Object.keys(places) as StallPlace[]).flatMap((place) => {
  const { section } = places[place];
  return section === undefined ? [] : [{ place, ...section }];
});

/** Both counters of the section are on one host, and were read at the same time. */
export function isWithinHost({ after }: Section): boolean {
  return after !== 1;
}
