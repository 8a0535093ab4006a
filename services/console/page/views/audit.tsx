/** The audit: who has changed what, and which calls were refused. */

import type { JSX } from "preact";
import type { Rows } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { parameter } from "../location.ts";
import { Command } from "../parts/command.tsx";
import { Badge, Card, Heading, Notice, Search } from "../parts/layout.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Absolute } from "../parts/time.tsx";

type Entry = readonly [key: string, message: Rows["audit"]];

export function AuditView(): JSX.Element {
  const { tables, notes } = useCluster();
  const wanted = parameter("q").trim();
  const rows = [...tables.audit].filter(([, message]) => Object.values(message).join(" ").includes(wanted)).reverse();
  const empty = wanted ? (
    <>
      No entry matches. <a href="/audit">Show all entries</a>.
    </>
  ) : (
    "Changes that users make, and calls that the cluster refuses, appear here."
  );
  return (
    <>
      <Heading title="Audit" about="The newest 1,000 changes and refused calls." />
      {notes.eventsFault && (
        <Notice tone="warn">
          The console reads the audit from NATS, and can't now: {notes.eventsFault}.
          <p>
            Run it with the identity of a user, or name a server: <Command text="baton console --nats HOST:4222" />
          </p>
        </Notice>
      )}
      <Card title="Entries" aside={<Search name="q" label="Search the entries" />}>
        <Table columns={columns} rows={rows} keyOf={([key]) => key} empty={empty} />
      </Card>
    </>
  );
}

function Details({ message }: { readonly message: Rows["audit"] }): JSX.Element {
  const { action: _action, at: _at, by: _by, record: _record, ...details } = message;
  return (
    <span class="list">
      {Object.entries(details).map(([name, value]) => (
        <span key={name}>
          <span class="dim">{name}</span>{" "}
          {name === "remap" ? <a href={`/remaps/${encodeURIComponent(String(value))}`}>{value}</a> : (value ?? "none")}
        </span>
      ))}
    </span>
  );
}

const columns: readonly Column<Entry>[] = [
  { name: "Time", cell: ([, { at }]) => <Absolute atMs={Date.parse(at)} /> },
  { name: "Action", cell: ([, { action }]) => <Badge tone={action === "refused" ? "bad" : "plain"}>{action}</Badge> },
  { name: "By", cell: ([, { by }]) => by },
  { name: "Details", cell: ([, message]) => <Details message={message} /> },
];
