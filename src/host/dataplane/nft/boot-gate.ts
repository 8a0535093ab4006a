/**
 * The boot gate: a table that packaging/systemd/*-gate.nft loads before the network is up. The transaction that applies
 * the first state removes it (invariant D14).
 */
import { removeTable } from "./table-update.ts";
export const gateTableName = "inet baton_gate";

/** Commands that remove the gate within a transaction. They also succeed if there is no gate. */
export const removeGate: string = removeTable(gateTableName);
