/** Reads and sets the simulated provider of a lab with `--edge cloud`. */
import { providerUrl } from "../../../services/lab/foreign/provider.ts";
import type { CloudAddress, Knobs } from "../../../services/lab/provider/cloud.ts";
import type { LabFixture } from "../lab-fixture.ts";

export interface ProviderState {
  readonly addresses: readonly CloudAddress[];
  readonly requests: readonly string[];
}

export const usualKnobs: Knobs = {
  flip: "clean",
  delayMs: 0,
  confirmMs: 500,
  unmapped: "drop",
  windows: "checked",
  answers: [],
};

export async function provider(
  fixture: LabFixture,
  change?: Partial<Knobs> & { move?: string; to?: string },
): Promise<ProviderState> {
  const body = change === undefined ? [] : ["--data", JSON.stringify(change)];
  return JSON.parse(await fixture.exec("router1", "curl", "--noproxy", "*", "-sSf", ...body, `${providerUrl}/lab`));
}

/** The private address that the provider's API shows. */
export async function holderAt(fixture: LabFixture, address: string): Promise<string | undefined> {
  return (await provider(fixture)).addresses.find(({ ip }) => ip === address)?.holder;
}
