/** One instance with all its addresses and open remaps. */
import type { JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import type { Holding } from "../../model/fleet.ts";
import { useCluster } from "../cluster.ts";
import { Action } from "../dialogs/dialog.tsx";
import { InstanceActions } from "../dialogs/instance-actions.tsx";
import { MoveDialog } from "../dialogs/move.tsx";
import { Card, Empty, Facts, Heading, Notice, sentence } from "../parts/layout.tsx";
import { AddressLink, StateBadges } from "../parts/names.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Relative } from "../parts/time.tsx";
import { Connections, FreeWhen } from "./overview.tsx";

export function InstanceView({ name }: { readonly name: string }): JSX.Element {
  const { fleet, tables } = useCluster();
  const instance = fleet.find(({ row }) => row.name === name);
  if (instance === undefined)
    return (
      <>
        <Heading title={name} />
        <Empty>
          The cluster has no such instance. The <a href="/">overview</a> lists all.
        </Empty>
      </>
    );
  const { row, holdings, leaving, arriving, troubles } = instance;
  const columns: readonly Column<Holding>[] = [
    {
      name: "Address",
      cell: ({ address, part }) => (
        <>
          <AddressLink address={address} /> {part && <span class="tag">{part}</span>}
        </>
      ),
    },
    {
      name: "Connections",
      kind: "number",
      cell: ({ address }) => formatCount(tables.connections.get(address)?.[name] ?? 0),
    },
    {
      name: "Actions",
      kind: "actions",
      cell: ({ address, part }) =>
        part === undefined && (
          <Action label="Move" of={address} dialog={() => <MoveDialog addresses={[address]} source={name} />} />
        ),
    },
  ];
  const facts = {
    Connections: <Connections instance={instance} />,
    Free: troubles.length === 0 && <FreeWhen instance={instance} />,
    "Standby of": instance.standbyOf.join(", ") || undefined,
    "Private addresses": formatCount(row.privateAddresses),
    Version: row.version || undefined,
    "Last seen": row.lastSeenMs !== undefined && <Relative atMs={row.lastSeenMs} />,
  };
  return (
    <>
      <Heading title={name} badges={<StateBadges instance={instance} />}>
        <InstanceActions instance={instance} />
      </Heading>
      {troubles.map((trouble) => (
        <Notice key={trouble} tone="bad">
          {sentence(trouble)}
        </Notice>
      ))}
      <Card title="Instance">
        <Facts of={facts} />
      </Card>
      {leaving.length + arriving.length > 0 && (
        <Card title="Open remaps">
          <RemapTable remaps={[...leaving, ...arriving]} empty="" rowsPerPage={10} />
        </Card>
      )}
      <Card title="Addresses">
        <Table
          columns={columns}
          rows={holdings}
          keyOf={({ address, part }) => `${address} ${part}`}
          empty={
            <>
              It has no address. Move one here, or run <code>baton addresses add ADDRESS --instance {name}</code>.
            </>
          }
        />
      </Card>
    </>
  );
}
