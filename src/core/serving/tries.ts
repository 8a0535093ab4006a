/**
 * A try is a TCP connection that a host opens to its own server. It finds what a listener does not show, such as a published port
 * whose container has no server yet. The same try at a host that serves the clients is its control, and only a difference counts.
 */
import type { IpAddress } from "../flow/address.ts";
import { type Port, sortedPorts } from "../flow/port.ts";

export const tryFailures = ["refused", "closed"] as const;
export const tryOutcomes = ["passed", ...tryFailures, "unknown"] as const;

export type TryFailure = (typeof tryFailures)[number];

/**
 * - `passed`: the server has sent something, or has left the connection open.
 * - `closed`: it has accepted the connection, and closed it without a byte.
 * - `unknown`: the host has made no try, or the result says nothing about clients.
 */
export type TryOutcome = (typeof tryOutcomes)[number];

/** Where the clients' packets arrive. See `Destination` in server-ports.ts. */
export interface TryRequest {
  readonly address: IpAddress;
  readonly isPublic: boolean;
  readonly port: Port;
}

export interface TryQuery {
  readonly requests: readonly TryRequest[];
  /** A control waits longer for the server to close, so that a slow host does not cause a difference. */
  readonly isControl: boolean;
}

export const tryRequestsMax = 4_096;

/** A try that has failed although its control has passed. */
export interface FailedTry {
  readonly address: IpAddress;
  readonly port: Port;
  readonly outcome: TryFailure;
}

export const isTryFailure = (outcome: TryOutcome | undefined): outcome is TryFailure =>
  tryFailures.some((failure) => failure === outcome);

/** Compares a try with its control. The list is empty or has one element. */
export function differenceOf(
  { address, port }: TryRequest,
  outcome: TryOutcome | undefined,
  control: TryOutcome | undefined,
): FailedTry[] {
  return isTryFailure(outcome) && control === "passed" ? [{ address, port, outcome }] : [];
}

const failureTexts: Readonly<Record<TryFailure, string>> = { refused: "was refused", closed: "was closed at once" };

export function failedTriesText(failed: readonly FailedTry[]): string {
  return Array.from(
    Map.groupBy(failed, ({ outcome }) => outcome),
    ([outcome, some]) =>
      `a test connection to ${sortedPorts(some.map(({ port }) => port)).join(", ")} ${failureTexts[outcome]}`,
  ).join(", and ");
}
