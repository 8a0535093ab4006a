/** One address: its holder, its connections and its remaps. */
import type { JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import { holdersOf } from "../../model/fleet.ts";
import { useCall, useCluster } from "../cluster.ts";
import { Action } from "../dialogs/dialog.tsx";
import { MoveDialog } from "../dialogs/move.tsx";
import { parameter } from "../location.ts";
import { Answered, Card, Empty, Facts, Heading, Search } from "../parts/layout.tsx";
import { InstanceLink } from "../parts/names.tsx";
import { RemapTable } from "../parts/remap-table.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Relative } from "../parts/time.tsx";
import type { OutputOf } from "../server.ts";
import { useHistory } from "./history.tsx";

type FlowRow = OutputOf<"flows">["flows"][number];

const flowsEveryMs = 5_000;

export function AddressView({ name: address }: { readonly name: string }): JSX.Element {
  const { tables } = useCluster();
  const [row, floating] = [tables.addresses.get(address), tables.floating.get(address)];
  const history = useHistory(address);
  if (row === undefined && floating === undefined)
    return (
      <>
        <Heading title={address} />
        <Empty>
          The cluster has no such address. Add it: <code>baton addresses add {address} --instance NAME</code>
        </Empty>
      </>
    );
  const holder = row === undefined ? floating?.hosts.find(({ holds }) => holds)?.instance : holdersOf(tables)(row);
  const owners = Object.entries(tables.connections.get(address) ?? {});
  const facts = {
    Holder: holder === undefined ? "not known" : <InstanceLink name={holder} />,
    Edge: row === undefined ? "floating: other software moves it" : (row.edge?.name ?? "gateways"),
    Group: row?.group && <a href={`/?q=${encodeURIComponent(row.group)}`}>{row.group}</a>,
    "On failover": row?.onFailover,
    Standbys: row?.standbys?.join(", "),
    Checks: row?.checks?.join(", "),
    Relay: row?.relay && <InstanceLink name={row.relay} />,
    Ports: row?.ports?.map(({ port, instance }) => `${port} at ${instance}`).join(", "),
    Connections: owners.length > 0 && owners.map(([owner, count]) => `${formatCount(count)} at ${owner}`).join(", "),
  };
  return (
    <>
      <Heading title={address}>
        {row && holder && (
          <Action
            label="Move"
            of={address}
            kind="primary"
            dialog={() => <MoveDialog addresses={[address]} source={holder} />}
          />
        )}
      </Heading>
      <Card title="Address">
        <Facts of={facts} />
      </Card>
      {history?.value !== undefined && history.value.length > 0 && (
        <Card title="Remaps">
          <RemapTable remaps={history.value} empty="" rowsPerPage={3} />
        </Card>
      )}
      <Flows address={address} />
    </>
  );
}

function Flows({ address }: { readonly address: string }): JSX.Element {
  const client = parameter("client").trim();
  const { answer } = useCall("flows", { address, client }, flowsEveryMs);
  const empty = client
    ? "No connection of this client is open. Try a part of its address, or a network such as 198.51.100.0/24."
    : "No connection is open. They appear here when clients connect.";
  return (
    <Card title="Connections" aside={<Search name="client" label="Search by client address or network" />}>
      <Answered answer={answer} what="the connections">
        {({ flows, isCut }) => (
          <>
            <Table
              columns={columns}
              rows={flows.toSorted((a, b) => a.openedAtMs - b.openedAtMs)}
              keyOf={({ key }) => JSON.stringify(key)}
              empty={empty}
            />
            {isCut && (
              <Empty>
                There may be more. Narrow the search, or list all: <code>baton flows {address} --limit 0</code>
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
  { name: "Opened", cell: ({ openedAtMs }) => <Relative atMs={openedAtMs} /> },
];
