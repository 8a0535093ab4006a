/** The buttons and dialogs that add an address and change its settings. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { failoverRisks, needsLeader } from "../../../../src/core/status/failover-risks.ts";
import { type ListedAddress, settingTexts, updateOf, updateWords, usualEdge } from "../../model/addresses.ts";
import { optionWords } from "../../model/command-line.ts";
import { byName } from "../../model/fleet.ts";
import type { AddressRow } from "../../model/tables.ts";
import { useCluster } from "../cluster.ts";
import { Warnings } from "../parts/layout.tsx";
import { ask } from "../server.ts";
import { Action, Dialog, Field, useFields } from "./dialog.tsx";
import { MoveDialog } from "./move.tsx";

export function AddressActions({ listed }: { readonly listed: ListedAddress }): ComponentChildren {
  const { address, mapped, holders } = listed;
  return (
    mapped && (
      <span class="buttons">
        <Action
          label="Move"
          of={address}
          dialog={() => <MoveDialog addresses={[address]} source={holders[0] ?? ""} />}
        />
        <Action label="Settings" of={`of ${address}`} dialog={() => <SettingsDialog row={mapped} />} />
      </span>
    )
  );
}

export function AddAddress({ instance }: { readonly instance?: string }): JSX.Element {
  return <Action label="Add an address" dialog={() => <AddDialog chosen={instance} />} />;
}

const tunnelChoices = [
  ["", "no"],
  ["yes", "yes: always use a tunnel"],
] as const;

function AddDialog({ chosen }: { readonly chosen: string | undefined }): JSX.Element {
  const { tables } = useCluster();
  const names = [...tables.instances.keys()].sort(byName);
  const [texts, field] = useFields({
    address: "",
    instance: chosen ?? "",
    edge: usualEdge(tables),
    private: "",
    tunnel: "",
  });
  const [address, edge, privateAddress] = [texts.address.trim(), texts.edge.trim(), texts.private.trim()];
  const [instance, tunnel] = [texts.instance, texts.tunnel !== ""];
  const options = optionWords(
    { "--instance": instance || "NAME", "--edge": edge, "--private": privateAddress },
    tunnel ? "--tunnel" : "",
  );
  return (
    <Dialog
      title="Add an address"
      command={["addresses", "add", address || "ADDRESS", ...options]}
      confirm="Add the address"
      isReady={address !== "" && instance !== ""}
      run={() => ask("addAddress", { address, instance, edge, privateAddress, tunnel })}
    >
      <div class="fields">
        <Field label="Address" hint="such as 203.0.113.10" {...field("address")} />
        <Field
          label="Holder"
          choices={[
            ["", names.length > 0 ? "choose an instance" : "add a host first"],
            ...names.map((name) => [name, name] as const),
          ]}
          {...field("instance")}
        />
      </div>
      <Field label="Network: lan, routed, gateways, or the name of a driver" hint="gateways" {...field("edge")} />
      <details>
        <summary>Options</summary>
        <div class="fields">
          <Field label="Private address" hint="the first free one" {...field("private")} />
          <Field label="The network checks source addresses" choices={tunnelChoices} {...field("tunnel")} />
        </div>
      </details>
    </Dialog>
  );
}

const failoverChoices = [
  ["follow", "continue"],
  ["cut", "are reset"],
] as const;

function SettingsDialog({ row }: { readonly row: AddressRow }): JSX.Element {
  const { notes, tables } = useCluster();
  const [before] = useState(settingTexts(row));
  const [texts, field] = useFields(before);
  const update = updateOf(before, texts);
  const options = updateWords(update);
  const others = [...tables.instances.keys()].filter((name) => name !== row.instance).slice(0, 2);
  const result = (saved: AddressRow): ComponentChildren => {
    const isRisky = (update.standbys?.length || update.standbyPrefix) && needsLeader(saved);
    const warnings = [
      ...(saved.warnings ?? []),
      ...(isRisky ? failoverRisks(saved, notes.status?.singleFailures ?? []) : []),
    ];
    return (
      warnings.length > 0 && (
        <>
          <p>The settings are saved.</p>
          <Warnings of={warnings} />
        </>
      )
    );
  };
  return (
    <Dialog
      title={`Settings of ${row.address}`}
      command={["addresses", "set", row.address, ...options]}
      confirm="Save"
      isReady={options.length > 0}
      run={() => ask("setAddress", { address: row.address, ...update })}
      result={result}
    >
      <p>
        The address moves to the first healthy standby when its holder's host dies, or when a check fails there. A
        prefix with a star, such as web-*, stands for the instances of an autoscaling group.
      </p>
      <Field
        label="Standbys, in order"
        hint={others.length > 0 ? `none, or such as ${others.join(", ")}` : "none"}
        {...field("standbys")}
      />
      <Field label="Checks" hint="none, or such as tcp:443 http:8080/healthz" {...field("checks")} />
      <div class="fields">
        <Field label="In a failover, old connections" choices={failoverChoices} {...field("onFailover")} />
        <Field label="Group that moves together" hint="none" {...field("group")} />
      </div>
    </Dialog>
  );
}
