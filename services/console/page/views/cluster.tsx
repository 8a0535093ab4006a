/** The cluster itself: its services, members, shards and certificates. */

import type { JSX } from "preact";
import { formatCount } from "../../../../src/core/api/units.ts";
import { historyText } from "../../../../src/core/status/history.ts";
import { effectText } from "../../../../src/core/status/single-failures.ts";
import { listed } from "../../../../src/core/status/words.ts";
import { byName } from "../../model/fleet.ts";
import type { Rows } from "../../model/tables.ts";
import { useCall, useCluster } from "../cluster.ts";
import { AddHost } from "../dialogs/host.tsx";
import { Advice, Command } from "../parts/command.tsx";
import { Answered, Badge, Card, Empty, Heading, Meter, Notice, type Tone } from "../parts/layout.tsx";
import { Findings, HealthBadge } from "../parts/status.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Absolute, Relative } from "../parts/time.tsx";
import type { OutputOf } from "../server.ts";

type Member = OutputOf<"members">[number];
type Shard = OutputOf<"shards">[number];
type Certificate = OutputOf<"certificates">[number];

const listsEveryMs = 5_000;
const certificatesEveryMs = 60_000;
const rowsPerPage = 10;
/** A node renews its certificate 20 days before it expires. */
const expiresSoonMs = 19 * 86_400_000;

export function ClusterView(): JSX.Element {
  const { notes, tables, nowMs } = useCluster();
  const { leader, history, parts = [], singleFailures = [] } = notes.status ?? {};
  const members = useCall("members", {}, listsEveryMs).answer;
  return (
    <>
      <Heading title="Cluster" badges={<HealthBadge />} about={leader && `${leader} leads.`}>
        <AddHost />
      </Heading>
      <Findings withNotes={true} />
      <div class="tiles">
        {parts
          .filter(({ total }) => total > 0)
          .map(({ part, running, total, versions }) => (
            <div key={part} class={running < total ? "bad" : "good"}>
              <span>{part === "nats" ? "NATS servers" : part.replace(/^./, (letter) => letter.toUpperCase())}</span>
              <b>
                {formatCount(running)} of {formatCount(total)}
              </b>
              <small class="dim">{Object.keys(versions).join(", ")}</small>
            </div>
          ))}
      </div>
      {history && <p class="dim">{historyText(history, nowMs)}</p>}
      {singleFailures.length > 0 && (
        <Card title="Single failures that it would not survive">
          {singleFailures.map(({ host, has, next, ...effect }) => (
            <Notice key={host} tone="plain">
              <strong>{host}</strong> has {listed(has)}. Without it {effectText(effect)}.
              {next.map((step) => (
                <p key={step} class="dim">
                  Next: <Advice text={step} />
                </p>
              ))}
            </Notice>
          ))}
        </Card>
      )}
      <Card title="Members">
        <Answered answer={members} what="the members">
          {(rows) => (
            <Table
              columns={memberColumns}
              rows={rows.toSorted(troubledFirst)}
              keyOf={({ name, address }) => `${name} ${address}`}
              rowsPerPage={rowsPerPage}
              empty="No member is known. Check the setting gossip.seeds of the services."
            />
          )}
        </Answered>
      </Card>
      {tables.gateways.size > 0 && (
        <Card title="Gateways">
          <Table
            columns={gatewayColumns}
            rows={[...tables.gateways.values()].sort((a, b) => byName(a.name, b.name))}
            keyOf={({ name }) => name}
            rowsPerPage={rowsPerPage}
            empty=""
          />
        </Card>
      )}
      <Shards />
      <Certificates />
    </>
  );
}

function troubledFirst(a: Member, b: Member): number {
  return Number(a.state === "alive") - Number(b.state === "alive") || a.name.localeCompare(b.name);
}

const memberTones: Readonly<Record<Member["state"], Tone>> = {
  alive: "good",
  suspect: "warn",
  dead: "bad",
  left: "plain",
};

const memberColumns: readonly Column<Member>[] = [
  { name: "Member", cell: ({ name }) => <span class="name">{name}</span> },
  { name: "State", cell: ({ state }) => <Badge tone={memberTones[state]}>{state}</Badge> },
  { name: "Roles", cell: ({ roles }) => roles.join(", ") },
  { name: "Address", cell: ({ address }) => <span class="mono">{address}</span> },
  {
    name: "Load",
    // Only members of the gossip have an address. They measure their load while they run.
    cell: ({ load, loadUnknown, address, state }) =>
      loadUnknown || address === "" || state === "dead" || state === "left" ? (
        <span class="dim">not measured</span>
      ) : (
        <span class="unbroken">
          <Meter share={load} /> {Math.round(100 * load)} %
        </span>
      ),
  },
  {
    name: "Shards",
    cell: ({ shards, hosting }) =>
      shards && (
        <>
          {shards.primaries}&nbsp;primary, {shards.standbys}&nbsp;standby{" "}
          {hosting !== "ready" && <span class="tag">{hosting}</span>}
        </>
      ),
  },
  {
    name: "Last move",
    cell: ({ lastMove }) =>
      lastMove && (
        <>
          <Relative atMs={lastMove.atMs} />
          <div class="dim">{lastMove.text}</div>
        </>
      ),
  },
];

const gatewayColumns: readonly Column<Rows["gateways"]>[] = [
  { name: "Gateway", cell: ({ name }) => <span class="name">{name}</span> },
  {
    name: "State",
    cell: ({ connected, heldBack, troubles = [] }) => (
      <>
        <Badge tone={connected && !heldBack ? "good" : "bad"}>
          {heldBack ? "held back" : connected ? "connected" : "offline"}
        </Badge>{" "}
        <span class="trouble">{heldBack ?? troubles.join("; ")}</span>
      </>
    ),
  },
  { name: "Address table", cell: ({ current }) => (current ? "current" : "outdated") },
  { name: "Version", cell: ({ version }) => version },
];

/** Those that don't serve come first, then the busiest. */
function Shards(): JSX.Element {
  const { answer } = useCall("shards", {}, listsEveryMs);
  const rows =
    answer?.value?.toSorted(
      (a, b) => Number(a.state === "serving") - Number(b.state === "serving") || b.flows - a.flows,
    ) ?? [];
  const flowsMax = Math.max(1, ...rows.map(({ flows }) => flows));
  const columns: readonly Column<Shard>[] = [
    {
      name: "Shard",
      cell: ({ shard, pinned }) => (
        <>
          {shard} {pinned && <span class="tag">pinned</span>}
        </>
      ),
    },
    {
      name: "State",
      cell: ({ state }) => (
        <Badge tone={state === "serving" ? "good" : state === "away" ? "bad" : "warn"}>{state}</Badge>
      ),
    },
    { name: "Primary", cell: ({ primary }) => primary },
    { name: "Standby", cell: ({ standby }) => standby ?? <span class="dim">none</span> },
    {
      name: "Connections",
      cell: ({ flows }) => (
        <>
          <Meter share={flows / flowsMax} /> {formatCount(flows)}
        </>
      ),
    },
    { name: "Messages behind", kind: "number", cell: ({ lag }) => formatCount(lag) },
  ];
  return (
    <Card title="Shards" aside={<span class="dim">the busiest first</span>}>
      <Answered answer={answer} what="the shards">
        {() => (
          <Table
            columns={columns}
            rows={rows}
            keyOf={({ shard }) => shard}
            rowsPerPage={rowsPerPage}
            empty="No shard is assigned. Start a tracker."
          />
        )}
      </Answered>
    </Card>
  );
}

function Certificates(): JSX.Element {
  const { nowMs } = useCluster();
  const { answer } = useCall("certificates", {}, certificatesEveryMs);
  const rows = answer?.value?.filter(({ revoked }) => !revoked).toSorted((a, b) => a.expiresAtMs - b.expiresAtMs) ?? [];
  const columns: readonly Column<Certificate>[] = [
    { name: "Name", cell: ({ name }) => <span class="name">{name}</span> },
    { name: "Role", cell: ({ role }) => role },
    { name: "Valid until", cell: ({ expiresAtMs }) => <Absolute atMs={expiresAtMs} /> },
    {
      name: "Expiry",
      cell: ({ expiresAtMs }) => (
        <Badge tone={expiresAtMs < nowMs ? "bad" : expiresAtMs - nowMs < expiresSoonMs ? "warn" : "plain"}>
          <Relative atMs={expiresAtMs} />
        </Badge>
      ),
    },
  ];
  const none = (
    <>
      The cluster has no certificates. <Command text="baton init" /> makes it secure.
    </>
  );
  return (
    <Card title="Certificates" aside={<span class="dim">the next to expire first</span>}>
      {answer?.fault?.code === "UNSUPPORTED" ? (
        <Empty>{none}</Empty>
      ) : (
        <Answered answer={answer} what="the certificates">
          {() => (
            <Table
              columns={columns}
              rows={rows}
              keyOf={({ serial }) => serial}
              rowsPerPage={rowsPerPage}
              empty={none}
            />
          )}
        </Answered>
      )}
    </Card>
  );
}
