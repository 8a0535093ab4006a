/** The commands, except for the services and the lab. Each also needs a place in the help of root-command.ts. */

interface Listed {
  /** In lower case and without a full stop. */
  readonly summary: string;
}

export const catalogue = {
  drain: {
    summary: "take a host out of service without breaking its connections, and return when you can switch it off",
  },
  resume: { summary: "bring a drained host back into service" },
  status: {
    summary: "show whether the cluster is healthy, which single failure it would not survive, and which versions run",
  },
  console: { summary: "show the cluster and its remaps in a browser, and move addresses there" },
  addresses: { summary: "list, add, change and remove public addresses" },
  instances: { summary: "list instances and remove dead ones" },
  gateways: { summary: "list gateways and remove dead ones" },
  remap: { summary: "move a public address to another instance while its open connections keep working" },
  evacuate: { summary: "move every address and shard of an instance to other instances" },
  remaps: { summary: "list, watch and change remaps" },
  evacuations: { summary: "list, watch and stop evacuations" },
  edges: { summary: "test and run the drivers that move addresses at a provider" },
  rehearse: { summary: "hold connections through a remap of a spare address, and say whether the network keeps them" },
  floating: { summary: "keep the connections of an address that keepalived or other software moves" },
  "drain-at-shutdown": { summary: "let this host move its addresses away before each shutdown" },
  flows: { summary: "list open connections and the instances that own them, or follow their events" },
  subscriptions: { summary: "manage durable subscriptions to events, and their failed events" },
  cluster: { summary: "show cluster members and manage the shards of the flow table" },
  init: { summary: "make this host the first of a secure cluster, with a coordinator, a tracker and NATS" },
  join: { summary: "add this host to a secure cluster" },
  hosting: { summary: "let this instance host shards of the flow table, or end that" },
  nodes: { summary: "hosts that have a certificate of the cluster" },
  users: { summary: "users who have a certificate of the cluster" },
  gossip: { summary: "the key that encrypts the gossip between members" },
  backup: { summary: "save the running cluster in one file" },
  restore: { summary: "restore a cluster from a backup, with this host as control host" },
  reconnect: { summary: "tell this host the new IP address of a restored control host" },
  doctor: { summary: "check whether this host meets baton's requirements" },
  config: { summary: "write a configuration of a service for this host" },
  completion: { summary: "print a completion script for a shell" },
} as const satisfies Record<string, Listed>;

export type CommandName = keyof typeof catalogue;
