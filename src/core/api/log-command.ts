/** The command that shows a service's log, for messages that send the user there. Pure. */

/** Services that baton's packages run as the systemd unit `baton-NAME`. */
type OwnService = "agent" | "gateway" | "tracker" | "coordinator" | "nats";

/** Without a service, the command shows all of baton's services on the host. */
export function logCommand(...services: readonly (OwnService | "keepalived")[]): string {
  const units = services.map((service) => (service === "keepalived" ? service : `baton-${service}`));
  return `journalctl -u ${units.join(" -u ") || "'baton-*'"}`;
}
