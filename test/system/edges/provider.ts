/** Reads and sets the simulated provider of a lab with `--edge cloud`. */
import { providerUrl } from "../../../services/lab/foreign/provider.ts";
import {
  type CloudAddress,
  defaultKnobs,
  type Instance,
  type Knobs,
  type Orders,
} from "../../../services/lab/provider/cloud.ts";
import type { LabFixture } from "../lab-fixture.ts";

export interface ProviderState {
  readonly addresses: readonly CloudAddress[];
  readonly requests: readonly string[];
  readonly knobs: Knobs;
  readonly instances: Readonly<Record<string, Instance>>;
}

/** A provider that answers after the packets have moved, and whose security groups track connections and check their windows. */
export const strictKnobs: Knobs = { ...defaultKnobs, delayMs: 0, confirmMs: 500, groups: "tracked" };

export async function provider(
  fixture: Pick<LabFixture, "exec">,
  change?: Partial<Knobs> & Orders,
): Promise<ProviderState> {
  const body = change === undefined ? [] : ["--data", JSON.stringify(change)];
  return JSON.parse(await fixture.exec("router1", "curl", "--noproxy", "*", "-sSf", ...body, `${providerUrl}/lab`));
}

/** The private address that the provider's API shows. */
export async function holderAt(fixture: LabFixture, address: string): Promise<string | undefined> {
  return (await provider(fixture)).addresses.find(({ ip }) => ip === address)?.holder;
}
