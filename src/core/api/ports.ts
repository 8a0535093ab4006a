/** The ports at which baton's services listen, unless their configurations name others. */
export const ports = {
  coordinator: 7400,
  tracker: 7410,
  /** Of a tracker beside an agent, as the commands configure it. The host may be a control host too. */
  hostedTracker: 7411,
  gossip: 7420,
  /** Of a tracker on a host that may have a coordinator too. */
  trackerGossip: 7421,
  /** Of an agent that hosts a tracker, as the commands configure it. */
  hostedGossip: 7422,
  /** Of agents, if `rehearsalPort` follows the documentation. */
  rehearsal: 7440,
  console: 7480,
  nats: 4222,
  /** Between NATS servers. */
  route: 6222,
  admin: 9464,
} as const;
