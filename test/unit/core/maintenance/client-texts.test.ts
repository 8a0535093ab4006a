/** What a drain and a resume say about their new clients. */
import { expect, it } from "vitest";
import type { ClientEvidence } from "../../../../src/core/api/maintenance.ts";
import { isInService, mayBeSwitchedOff } from "../../../../src/core/maintenance/verdict.ts";

const atB = (more: Partial<ClientEvidence>): ClientEvidence[] => [
  { address: "10.0.1.100", target: "vm-b", outcome: "served", ports: [], ...more },
];

it.each<[Partial<ClientEvidence>, RegExp]>([
  [{ counts: { answered: 48, failed: 0 } }, /^vm-b has answered 48 of 48 new connections to 10.0.1.100.$/],
  [{ outcome: "none" }, /^No new client has come .* can't confirm/],
  [{ outcome: "unknown" }, /have not counted .* can't confirm/],
  [{ outcome: "unproven", counts: { answered: 2, failed: 0 } }, /2 of 2 .* too few, so baton can't confirm/],
  [{ outcome: "unproven", counts: { answered: 0, failed: 9 } }, /0 of 9 .* strangers, so baton can't confirm/],
])("a drain and a resume both say what baton knows of %j (V30)", (evidence, notice) => {
  const clients = atB(evidence);
  for (const verdict of [mayBeSwitchedOff({ host: "vm-a", clients }), isInService({ host: "vm-b", clients })])
    expect(verdict).toEqual({ reasons: [], notices: [expect.stringMatching(notice)], clients });
});

it("a resume says nothing about the clients of other hosts", () => {
  expect(isInService({ host: "vm-a", clients: atB({ outcome: "none" }) }).notices).toEqual([]);
});
