/** What the shared views call things, for each source of data. */
import type { InstanceState } from "../model/fleet.ts";
import type { Session } from "../model/tables.ts";

export interface Wording {
  readonly instance: string;
  readonly instances: string;
  /** The states that the overview counts. */
  readonly states: readonly InstanceState[];
  readonly connections: string;
  readonly standbys: string;
  readonly lost: string;
  addAddress(address: string): string;
}

export const wordings: Readonly<Record<Session["source"], Wording>> = {
  cluster: {
    instance: "Instance",
    instances: "Instances",
    states: ["serving", "draining", "free", "cordoned", "trouble"],
    connections: "Connections",
    standbys: "Standbys",
    lost: "The cluster does not answer.",
    addAddress: (address) => `baton addresses add ${address} --instance NAME`,
  },
  pair: {
    instance: "Host",
    instances: "Hosts",
    states: ["serving", "draining", "free", "trouble"],
    connections: "Connections at this host",
    standbys: "Other hosts",
    lost: "The console can't read this host's state.",
    addAddress: (address) => `baton floating init ${address} --peer PEER`,
  },
};
