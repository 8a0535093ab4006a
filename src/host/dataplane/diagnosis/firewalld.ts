/**
 * Lets baton's packets pass firewalld. From version 2.2 on, only firewalld may change its table.
 *
 * Its rules can't match marks, and match devices only by their zones. But each packet that baton forwards has a private address
 * at one end, so a policy between all zones accepts the packets by the fabric's prefixes. A policy applies only to
 * devices that were assigned to a zone. So the commands assign the others to the default zone, whose rules they have anyway.
 */
import { familyOf, formatPrefix, type Prefix } from "../../../core/flow/address.ts";

export const firewalldTable = "firewalld";
const policy = "baton";
export const firewalldWarning =
  "; the policy for baton also accepts other packets that this host routes from or to the fabric";

/** The devices of channels, as patterns of firewalld. */
export const channelDevices = ["baton+", "tun7+"] as const;

/** Whether this is the policy's chain, or with `part` one of those below it. Versions of firewalld name them differently. */
export function isPolicyChain(name: unknown, part: "" | "_allow" = ""): boolean {
  return name === `filter_FWD_${policy}${part}` || name === `filter_FWD_policy_${policy}${part}`;
}

/** `fabric` is empty if it is not known. The changes last beyond a reboot. */
export function firewalldCommands(devices: readonly string[], fabric: readonly Prefix[], hasPolicy: boolean): string {
  const change = `firewall-cmd --permanent --policy ${policy}`;
  const creation = [
    `firewall-cmd --permanent --new-policy ${policy}`,
    `${change} --add-ingress-zone ANY`,
    `${change} --add-egress-zone ANY`,
  ];
  const networks = fabric.map((prefix) => [familyOf(prefix.address), formatPrefix(prefix)] as const);
  const rules = (networks.length > 0 ? networks : [[4, "PREFIX-OF-THE-FABRIC"]]).flatMap(([family, prefix]) =>
    ["source", "destination"].map(
      (end) => `--add-rich-rule 'rule family=ipv${family} ${end} address=${prefix} accept'`,
    ),
  );
  const assign = "firewall-cmd --get-zone-of-interface $device || firewall-cmd --permanent --add-interface $device";
  const zones = `for device in ${devices.join(" ")}; do ${assign}; done`;
  return [zones, ...(hasPolicy ? [] : creation), `${change} ${rules.join(" ")}`, "firewall-cmd --reload"].join(" && ");
}
