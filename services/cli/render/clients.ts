/** The field `clients` in the JSON of a drain or a resume. */
import type { JsonObject } from "../../../src/core/api/json.ts";
import type { ClientEvidence } from "../../../src/core/api/maintenance.ts";

/** No field if no address has moved. */
export function clientsJson(evidence: readonly ClientEvidence[] = []): JsonObject {
  const clients = evidence.map(({ failures, ...same }) => ({
    ...same,
    ...(failures && { failures: failures.map((failure) => ({ ...failure })) }),
  }));
  return clients.length === 0 ? {} : { clients };
}
