/** The checks of `baton edges test` that ask which instances can take an address. Pure. */
import type { IpAddress } from "../../../src/core/flow/address.ts";
import type { Location, Surveyed } from "../../../src/core/remap/edges/driver-contract.ts";
import { occupiedRemark, occupiedText, type Survey, surveyOf } from "../../../src/core/remap/edges/survey.ts";
import type { ContractResult } from "./result.ts";

export interface Instance {
  readonly name: string;
  readonly privateAddresses: readonly IpAddress[];
}

/**
 * An instance that can't take the address gets a warning. The check fails if the address can move nowhere.
 * @param instances empty if no coordinator has answered. The provider's machines then take their place.
 */
export function checkInstances(
  address: IpAddress,
  location: Location,
  instances: readonly Instance[],
): ContractResult[] {
  if (location.survey === undefined) return [];
  const survey = surveyOf(location.survey);
  const judged = (instances.length > 0 ? instances : machinesOf(location.survey)).map((instance) => ({
    check: `${instance.name} can take ${address}`,
    holds: instance.privateAddresses.some((own) => location.at.includes(own)),
    ...judge(instance, location.onHost ? undefined : address, survey),
  }));
  const canMove = judged.some(({ holds, isFit }) => isFit && !holds);
  return judged.map(({ check, isFit, found }) =>
    isFit ? { check, ok: true, found } : { check, ok: canMove, ...(canMove && { warning: true }), found },
  );
}

function machinesOf(entries: readonly Surveyed[]): Instance[] {
  const machines = [...Map.groupBy(entries, ({ machine }) => machine)];
  return machines.map(([name, own]) => ({ name, privateAddresses: own.map((entry) => entry.private) }));
}

/** `translated`: the address, if it needs a private one for itself. */
function judge(
  { name, privateAddresses }: Instance,
  translated: IpAddress | undefined,
  survey: Survey,
): { isFit: boolean; found: string } {
  const isVacant = (own: IpAddress): boolean => {
    const other = survey.get(own)?.public;
    return translated === undefined || other === undefined || other === translated;
  };
  const own =
    privateAddresses.find(isVacant) ??
    privateAddresses.find((one) => survey.get(one)?.replaceable) ??
    privateAddresses[0];
  const entry = own && survey.get(own);
  if (own === undefined || entry === undefined)
    return {
      isFit: false,
      found: `the provider knows no host with ${own}: assign it to ${name} there, or remove it from privateAddresses of its agent`,
    };
  const found = `at ${own}; ${firewallText(entry)}`;
  if (isVacant(own)) return { isFit: true, found };
  return entry.replaceable
    ? { isFit: true, found: `${found}; ${occupiedRemark(name, own, survey)}` }
    : { isFit: false, found: occupiedText(name, own, survey) };
}

function firewallText({ untracked }: Surveyed): string {
  if (untracked === undefined) return "the driver can't read its firewall, so every early return gets a warning";
  if (untracked.length === 0) return "its firewall tracks all TCP ports";
  const ranges = untracked.map(([from, to]) => (from === to ? from : `${from}-${to}`));
  return `its firewall does not track TCP ${ranges.join(", ")}`;
}
