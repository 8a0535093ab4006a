/** One instance with all its addresses and open remaps. */

import type { JSX } from "preact";
import type { FleetInstance, Holding } from "../../model/fleet.ts";
import { useCluster } from "../cluster.ts";
import { AddAddress } from "../dialogs/address.tsx";
import { Action } from "../dialogs/dialog.tsx";
import { InstanceActions } from "../dialogs/instance-actions.tsx";
import { MoveDialog } from "../dialogs/move.tsx";
import { Advice } from "../parts/command.tsx";
import { EvacuationProgress, MovedAway } from "../parts/evacuations.tsx";
import { Card, Empty, Facts, Heading, Notice, sentence } from "../parts/layout.tsx";
import { MovesCard } from "../parts/move-table.tsx";
import { AddressLink, StateBadges } from "../parts/names.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Relative } from "../parts/time.tsx";
import { Connections, FreeWhen, noteOf } from "./overview.tsx";

export function InstanceView({ name }: { readonly name: string }): JSX.Element {
  const { fleet, wording, source } = useCluster();
  const instance = fleet.find(({ row }) => row.name === name);
  if (instance === undefined)
    return (
      <>
        <Heading title={name} />
        <Empty>
          There is no such {wording.instance.toLowerCase()}. The <a href="/">overview</a> lists all.
        </Empty>
      </>
    );
  const { row, leaving, arriving, troubles } = instance;
  const facts = {
    Connections: <Connections instance={instance} />,
    Free: troubles.length === 0 && <FreeWhen instance={instance} />,
    Note: troubles.length === 0 && noteOf(instance, source),
    "Standby of": instance.standbyOf.join(", ") || undefined,
    "Private addresses": row.privateAddresses.length > 0 && (
      <span class="mono wide">{row.privateAddresses.join(", ")}</span>
    ),
    Channel: row.peer?.channel,
    Version: row.version || undefined,
    "Last seen": row.lastSeenMs !== undefined && <Relative atMs={row.lastSeenMs} />,
  };
  return (
    <>
      <Heading title={name} badges={<StateBadges instance={instance} />}>
        <InstanceActions instance={instance} withSteps={true} />
      </Heading>
      {troubles.map((trouble) => (
        <Notice key={trouble} tone="bad">
          <Advice text={sentence(trouble)} />
        </Notice>
      ))}
      <Card title={wording.instance}>
        <Facts of={facts} />
        <EvacuationProgress source={name} />
      </Card>
      {leaving.length + arriving.length > 0 && (
        <Card title="Open remaps">
          <RemapTable remaps={[...leaving, ...arriving]} empty="" rowsPerPage={10} />
        </Card>
      )}
      <MovesCard
        title="Open drains"
        matches={({ state, source, target }) => state === "draining" && [source, target].includes(name)}
      />
      <MovedAway name={name} />
      <Holdings instance={instance} />
    </>
  );
}

function Holdings({ instance }: { readonly instance: FleetInstance }): JSX.Element {
  const { tables } = useCluster();
  const { row, holdings } = instance;
  const { name } = row;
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
      cell: ({ address }) => <Connections instance={instance} count={tables.connections.get(address)?.[name] ?? 0} />,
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
  return (
    <Card title="Addresses" aside={<AddAddress instance={name} />}>
      <Table
        columns={columns}
        rows={holdings}
        keyOf={({ address, part }) => `${address} ${part}`}
        empty={row.peer ? "It reports no address." : "It has no address."}
      />
    </Card>
  );
}
