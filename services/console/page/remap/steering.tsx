/** The checks of a remap, and how both sides answer new connections while they share them. */

import type { JSX } from "preact";
import { stateOfCheck } from "../../../../src/core/api/check.ts";
import { formatCount } from "../../../../src/core/api/units.ts";
import type { RemapRow } from "../../model/tables.ts";
import { Badge, Card } from "../parts/layout.tsx";
import { InstanceLink } from "../parts/names.tsx";
import { type Column, Table } from "../parts/table.tsx";

interface Props {
  readonly remap: RemapRow;
}

const checkTones = { passes: "good", fails: "bad", "is deferred": "plain" } as const;

export function Checks({ remap: { policy, checks = [], target, outcome } }: Props): JSX.Element | null {
  if (policy.checks === undefined || (outcome !== undefined && checks.length === 0)) return null;
  const resultOf = (name: string) => checks.find(({ check }) => check === name);
  const columns: readonly Column<string>[] = [
    { name: "Check", cell: (name) => <span class="mono">{name}</span> },
    {
      name: "Result",
      cell: (name) => {
        const result = resultOf(name);
        return result === undefined ? (
          <Badge tone="plain">no result</Badge>
        ) : (
          <Badge tone={checkTones[stateOfCheck(result)]}>{stateOfCheck(result)}</Badge>
        );
      },
    },
    { name: "Message", cell: (name) => resultOf(name)?.message },
  ];
  return (
    <Card
      title={`Checks at ${target}`}
      aside={policy.onFailure === "return" && <span class="dim">a failure moves the address back</span>}
    >
      <Table columns={columns} rows={policy.checks} keyOf={(name) => name} empty="" />
    </Card>
  );
}

export function Sides({ remap }: Props): JSX.Element | null {
  const { sides, rampToPercent, policy } = remap;
  if (sides === undefined) return null;
  const { sharePercent = 100 } = policy;
  const shares = { target: sharePercent, source: 100 - sharePercent };
  const columns: readonly Column<keyof typeof sides>[] = [
    {
      name: "Instance",
      cell: (side) => (
        <>
          <InstanceLink name={remap[side]} /> <span class="dim">{side}</span>
        </>
      ),
    },
    { name: "Share", kind: "number", cell: (side) => `${shares[side]} %` },
    { name: "Handshakes answered", kind: "number", cell: (side) => formatCount(sides[side].accepted) },
    { name: "Refusals", kind: "number", cell: (side) => formatCount(sides[side].refused) },
    { name: "Resets", kind: "number", cell: (side) => formatCount(sides[side].resets) },
  ];
  return (
    <Card
      title="Both sides"
      aside={
        <span class="dim">
          since the share was first set{rampToPercent !== undefined && `; on a ramp to ${rampToPercent} %`}
        </span>
      }
    >
      <Table columns={columns} rows={["target", "source"]} keyOf={(side) => side} empty="" />
    </Card>
  );
}
