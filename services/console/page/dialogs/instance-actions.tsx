/** The buttons of an instance. */
import type { JSX } from "preact";
import type { FleetInstance } from "../../model/fleet.ts";
import type { InstanceRow } from "../../model/tables.ts";
import { ask } from "../server.ts";
import { Action, Dialog } from "./dialog.tsx";
import { EvacuateDialog, MoveDialog } from "./move.tsx";

export function InstanceActions({ instance: { row, holdings } }: { readonly instance: FleetInstance }): JSX.Element {
  const addresses = holdings.filter(({ part }) => part === undefined).map(({ address }) => address);
  return (
    <span class="buttons">
      {addresses.length > 0 && (
        <Action
          label="Move"
          of={`an address of ${row.name}`}
          dialog={() => <MoveDialog addresses={addresses} source={row.name} />}
        />
      )}
      {addresses.length > 0 && (
        <Action label="Evacuate" of={row.name} dialog={() => <EvacuateDialog source={row.name} />} />
      )}
      <Action label={row.cordoned ? "Uncordon" : "Cordon"} of={row.name} dialog={() => <CordonDialog row={row} />} />
    </span>
  );
}

function CordonDialog({ row: { name, cordoned = false } }: { readonly row: InstanceRow }): JSX.Element {
  const verb = cordoned ? "Uncordon" : "Cordon";
  return (
    <Dialog
      title={`${verb} ${name}?`}
      command={["instances", verb.toLowerCase(), name]}
      confirm={verb}
      run={() => ask("cordon", { name, cordoned: !cordoned })}
    >
      <p>
        Evacuations and failovers {cordoned ? "may choose it again" : "will not choose it"}. Its addresses and
        connections stay.
      </p>
    </Dialog>
  );
}
