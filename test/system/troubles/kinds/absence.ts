/** What `baton status` says about a host that does not answer. It can't tell a pause from a partition. */
import type { Row } from "../trouble.ts";

export function absenceOf({ site, role, host }: Row): RegExp {
  if (role !== "control host") return new RegExp(`${host} is not connected|the agent of ${host} does not report`);
  if (site.controlHosts.length === 1) return new RegExp(`no coordinator.*${site.cluster.address(host)}`, "is");
  return new RegExp(`On ${host}, .* not answer`);
}
