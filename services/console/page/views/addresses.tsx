/** All addresses with their holders, standbys and checks. */

import type { ComponentChildren, JSX } from "preact";
import type { ListedAddress } from "../../model/addresses.ts";
import { countText } from "../../model/count.ts";
import { useAddresses, useCluster } from "../cluster.ts";
import { AddAddress, AddressActions } from "../dialogs/address.tsx";
import { parameter } from "../location.ts";
import { Command } from "../parts/command.tsx";
import { Card, Heading, Search } from "../parts/layout.tsx";
import { AddressLink, InstanceLinks } from "../parts/names.tsx";
import { type Column, Table } from "../parts/table.tsx";

export function AddressesView(): JSX.Element {
  const { tables, wording, mayAct } = useCluster();
  const wanted = parameter("q").trim().toLowerCase();
  const rows = useAddresses().filter(({ address, holders, standbys, edge, mapped }) =>
    [address, edge, mapped?.group, ...holders, ...standbys].some((text) => text?.toLowerCase().includes(wanted)),
  );
  const columns: readonly (Column<ListedAddress> | false)[] = [
    {
      name: "Address",
      cell: ({ address, mapped }) => (
        <>
          <AddressLink address={address} /> {mapped?.group && <span class="tag">{mapped.group}</span>}
        </>
      ),
    },
    { name: "Holder", cell: ({ holders }) => <InstanceLinks names={holders} none="not known" /> },
    { name: "Network", cell: ({ edge }) => edge },
    { name: wording.standbys, cell: ({ standbys }) => <InstanceLinks names={standbys} none="none" /> },
    tables.addresses.size > 0 && { name: "Checks", cell: checks },
    { name: wording.connections, kind: "number", cell: (row) => <Connections row={row} /> },
    mayAct && { name: "Actions", kind: "actions", cell: (row) => <AddressActions listed={row} /> },
  ];
  const empty = wanted ? (
    <>
      No address matches. <a href="/addresses">Show all addresses</a>.
    </>
  ) : (
    <>
      There is no address yet. Add one: <Command text={wording.addAddress("ADDRESS")} />
    </>
  );
  return (
    <>
      <Heading title="Addresses" about="Choose one to see its connections and its moves.">
        <AddAddress />
      </Heading>
      <Card title="All addresses" aside={<Search name="q" label="Search by address or name" />}>
        <Table
          columns={columns.filter((column) => column !== false)}
          rows={rows}
          keyOf={({ address, edge }) => `${address} ${edge}`}
          empty={empty}
        />
      </Card>
    </>
  );
}

function checks({ mapped }: ListedAddress): JSX.Element {
  if (!mapped?.checks?.length) return <span class="dim">none</span>;
  return <span class="list mono">{mapped.checks.join(", ")}</span>;
}

function Connections({ row: { address, holders } }: { readonly row: ListedAddress }): ComponentChildren {
  const { tables, notes } = useCluster();
  if (notes.counting === undefined || notes.counting === "failed") return <span class="dim">not known</span>;
  const owners = holders.map((name) => tables.instances.get(name));
  const count = Object.values(tables.connections.get(address) ?? {}).reduce((sum, own) => sum + own, 0);
  return countText(count, owners, notes.counting !== "incomplete") ?? <span class="dim">not known</span>;
}
