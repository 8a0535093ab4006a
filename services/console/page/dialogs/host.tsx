/** The button and the dialog that create the line with which a host joins. */
import type { ComponentChildren, JSX } from "preact";
import { commandLine } from "../../model/command-line.ts";
import { useCall, useCluster } from "../cluster.ts";
import { Command } from "../parts/command.tsx";
import { Notice } from "../parts/layout.tsx";
import { Absolute } from "../parts/time.tsx";
import { ask } from "../server.ts";
import { Action, CommandBlock, Dialog, Field, useFields } from "./dialog.tsx";

const certificatesEveryMs = 60_000;
const roles = [
  ["agent", "agent: an instance that can hold addresses"],
  ["control", "control: a coordinator, a tracker and NATS"],
  ["gateway", "gateway"],
  ["tracker", "tracker"],
] as const;

export function AddHost(): ComponentChildren {
  return useCluster().notes.session?.mayAddHosts && <Action label="Add a host" dialog={() => <HostDialog />} />;
}

function HostDialog(): JSX.Element {
  const [texts, field] = useFields({ name: "", role: "agent", valid: "24h" });
  const [name, valid] = [texts.name.trim(), texts.valid.trim()];
  const [role] = roles.find(([one]) => one === texts.role) ?? roles[0];
  const known = useCall("certificates", {}, certificatesEveryMs).answer?.value ?? [];
  return (
    <Dialog
      title="Add a host"
      command={["nodes", "add", name || "NAME", "--role", role, "--valid", valid]}
      confirm="Create the command"
      isReady={name !== "" && valid !== ""}
      run={() => ask("invite", { name, role, valid })}
      result={({ endpoint, token, expiresAtMs }) => (
        <>
          <CommandBlock
            label={`Install baton on ${name}, and run there as root`}
            text={commandLine(["join", endpoint, token])}
          />
          <p>
            It works once, until <Absolute atMs={expiresAtMs} />. Keep it secret. The console does not show it again.
          </p>
        </>
      )}
    >
      <div class="fields">
        <Field label="Name" hint="such as vm-c" {...field("name")} />
        <Field label="It may join within" {...field("valid")} />
      </div>
      <Field label="Role" choices={roles} {...field("role")} />
      {known.some((one) => one.name === name && one.role === role && !one.revoked) && (
        <Notice tone="warn">
          {name} has a certificate already, which stays valid. To replace the host, first run{" "}
          <Command text={commandLine(["nodes", "revoke", name])} />
        </Notice>
      )}
    </Dialog>
  );
}
