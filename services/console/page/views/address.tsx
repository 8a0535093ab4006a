/** One address: its holder, its connections and its remaps. */
import type { JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import { useAddresses, useCall, useCluster } from "../cluster.ts";
import { AddressActions } from "../dialogs/address.tsx";
import { parameter } from "../location.ts";
import { Command } from "../parts/command.tsx";
import { Answered, Card, Empty, Facts, Heading, Search } from "../parts/layout.tsx";
import { MovesCard } from "../parts/move-table.tsx";
import { InstanceLink, InstanceLinks } from "../parts/names.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Relative } from "../parts/time.tsx";
import type { OutputOf } from "../server.ts";
import { useHistory } from "./history.tsx";

type FlowRow = OutputOf<"flows">["flows"][number];

const flowsEveryMs = 5_000;

export function AddressView({ name: address }: { readonly name: string }): JSX.Element {
  const { tables, wording } = useCluster();
  const listed = useAddresses().find((one) => one.address === address);
  const history = useHistory(address);
  if (listed === undefined)
    return (
      <>
        <Heading title={address} />
        <Empty>
          There is no such address. Add it: <Command text={wording.addAddress(address)} />
        </Empty>
      </>
    );
  const { mapped: row, holders, standbys, edge } = listed;
  const owners = Object.entries(tables.connections.get(address) ?? {});
  const facts = {
    Holder: <InstanceLinks names={holders} none="not known" />,
    Network: row === undefined ? "floating: other software moves it" : edge,
    "Private address": row && <span class="mono">{row.private}</span>,
    Group: row?.group && <a href={`/addresses?q=${encodeURIComponent(row.group)}`}>{row.group}</a>,
    "On failover": row?.onFailover,
    [wording.standbys]: <InstanceLinks names={standbys} none="none" />,
    "Standby prefix": row?.standbyPrefix,
    Checks: row?.checks?.join(", "),
    Relay: row?.relay && <InstanceLink name={row.relay} />,
    Ports: row?.ports?.map(({ port, instance }) => `${port} at ${instance}`).join(", "),
    Connections: owners.length > 0 && owners.map(([owner, count]) => `${formatCount(count)} at ${owner}`).join(", "),
  };
  return (
    <>
      <Heading title={address}>
        <AddressActions listed={listed} />
      </Heading>
      <Card title="Address">
        <Facts of={facts} />
      </Card>
      {history?.value !== undefined && history.value.length > 0 && (
        <Card title="Remaps">
          <RemapTable remaps={history.value} empty="" rowsPerPage={3} />
        </Card>
      )}
      <MovesCard title="Moves" matches={(move) => move.address === address} />
      <Flows address={address} />
    </>
  );
}

function Flows({ address }: { readonly address: string }): JSX.Element {
  const { wording } = useCluster();
  const client = parameter("client").trim();
  const { answer } = useCall("flows", { address, client }, flowsEveryMs);
  const empty = client
    ? "No connection of this client is open. Try a part of its address, or a network such as 198.51.100.0/24."
    : "No connection is open. They appear here when clients connect.";
  return (
    <Card title={wording.connections} aside={<Search name="client" label="Search by client address or network" />}>
      <Answered answer={answer} what="the connections">
        {({ flows, isCut }) => (
          <>
            <Table
              columns={flows[0]?.openedAtMs === undefined ? columns : [...columns, opened]}
              rows={flows.toSorted((a, b) => (a.openedAtMs ?? 0) - (b.openedAtMs ?? 0))}
              keyOf={({ key }) => JSON.stringify(key)}
              empty={empty}
            />
            {isCut && (
              <Empty>
                There may be more. Narrow the search, or list all: <Command text={`baton flows ${address} --limit 0`} />
              </Empty>
            )}
          </>
        )}
      </Answered>
    </Card>
  );
}

const columns: readonly Column<FlowRow>[] = [
  {
    name: "Client",
    cell: ({ key }) => (
      <span class="mono">
        {key.peer.includes(":") ? `[${key.peer}]` : key.peer}
        <span class="dim">:{key.peerPort}</span>
      </span>
    ),
  },
  {
    name: "Port",
    cell: ({ key }) => (
      <span class="mono">
        {key.protocol}/{key.port}
      </span>
    ),
  },
  {
    name: "Owner",
    cell: ({ owner, via }) => (
      <>
        <InstanceLink name={owner} /> {via && <span class="dim">through {via}</span>}
      </>
    ),
  },
  { name: "State", cell: ({ state }) => state },
];

const opened: Column<FlowRow> = { name: "Opened", cell: ({ openedAtMs = 0 }) => <Relative atMs={openedAtMs} /> };
