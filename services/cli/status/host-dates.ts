/** Whether this host's clock or certificates keep it out of its cluster. It needs no call that a coordinator could refuse. */
import { Identity } from "../../../src/cluster/authority/identity.ts";
import { faultAt } from "../../../src/cluster/authority/validity.ts";
import { compareClock } from "../../../src/cluster/rpc/clock-exchange.ts";
import { knownEndpoints } from "../../../src/cluster/rpc/known-endpoints.ts";
import { clocksDiffer } from "../../../src/core/api/status.ts";
import { certificateAdvice, clockAdvice } from "../../../src/core/status/dates.ts";
import type { Finding } from "../../../src/core/status/findings.ts";
import type { HostSettings } from "../../../src/runtime/host-settings.ts";

/** Compares the clocks until the signal aborts. */
export async function judgeHostDates(settings: HostSettings, signal: AbortSignal): Promise<Finding[]> {
  const identities = Object.values(settings).flatMap(({ identity }) => readable(identity));
  const [first] = identities;
  if (first === undefined) return [];
  const endpoints = knownEndpoints(first).all("coordinators");
  const answers = await Promise.all(endpoints.map((endpoint) => compareClock(endpoint, first, signal)));
  const other = answers.find((answer) => answer !== undefined && clocksDiffer(answer.aheadMs));
  const clocks = other && clockAdvice(other.coordinator, [{ name: first.subject.name, aheadMs: other.aheadMs }]);
  if (clocks !== undefined) return [{ id: "clocks-differ", severity: "warning", ...clocks }];
  const certificates = certificateAdvice(
    identities.map(({ subject: { role, name }, validity }) => ({ role, name, fault: faultAt(validity, Date.now()) })),
  );
  return certificates === undefined ? [] : [{ id: "certificates-invalid", severity: "warning", ...certificates }];
}

/** Only root can read an identity. */
function readable(file: string | undefined): Identity[] {
  try {
    return file === undefined ? [] : [Identity.read(file)];
  } catch {
    return [];
  }
}
