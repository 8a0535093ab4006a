/** The buttons of an instance. */
import type { JSX } from "preact";
import type { FleetInstance } from "../../model/fleet.ts";
import type { InstanceRow } from "../../model/tables.ts";
import { ask } from "../server.ts";
import { Action, Dialog } from "./dialog.tsx";
import { DrainDialog } from "./drain.tsx";
import { EvacuateDialog, MoveDialog } from "./move.tsx";

interface ActionsProps {
  readonly instance: FleetInstance;
  /** Also offer the two steps of a drain by themselves. */
  readonly withSteps?: boolean;
}

export function InstanceActions({ instance: { row, holdings }, withSteps = false }: ActionsProps): JSX.Element {
  const addresses = holdings.filter(({ part }) => part === undefined).map(({ address }) => address);
  return (
    <span class="buttons">
      {(!row.cordoned || addresses.length > 0) && (
        <Action label="Drain" of={row.name} dialog={() => <DrainDialog source={row.name} resume={false} />} />
      )}
      {row.cordoned && (
        <Action label="Resume" of={row.name} dialog={() => <DrainDialog source={row.name} resume={true} />} />
      )}
      {addresses.length > 0 && (
        <Action
          label="Move"
          of={`an address of ${row.name}`}
          dialog={() => <MoveDialog addresses={addresses} source={row.name} />}
        />
      )}
      {withSteps && addresses.length > 0 && (
        <Action label="Evacuate" of={row.name} dialog={() => <EvacuateDialog source={row.name} />} />
      )}
      {withSteps && (
        <Action label={row.cordoned ? "Uncordon" : "Cordon"} of={row.name} dialog={() => <CordonDialog row={row} />} />
      )}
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
