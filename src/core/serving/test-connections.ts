/**
 * A test connection is a TCP connection that a host opens to its own server. It finds what a listener does not show, such as
 * a published port whose container has no server yet. The same test at a host that serves the clients is its control, and only a
 * difference counts.
 */
import type { IpAddress } from "../flow/address.ts";
import { type Port, sortedPorts } from "../flow/port.ts";

export const testFailures = ["refused", "closed"] as const;
export const testOutcomes = ["passed", ...testFailures, "unknown"] as const;

export type TestFailure = (typeof testFailures)[number];

/**
 * - `passed`: the server has sent something, or has left the connection open.
 * - `closed`: it has accepted the connection, and closed it without a byte.
 * - `unknown`: the host has made no test connection, or the result says nothing about clients.
 */
export type TestOutcome = (typeof testOutcomes)[number];

/** Where the clients' packets arrive. See `Destination` in server-ports.ts. */
export interface TestRequest {
  readonly address: IpAddress;
  readonly isPublic: boolean;
  readonly port: Port;
}

export interface TestQuery {
  readonly requests: readonly TestRequest[];
  /** A control waits longer for the server to close, so that a slow host does not cause a difference. */
  readonly isControl: boolean;
}

export const testRequestsMax = 4_096;

/** A test connection that has failed although its control has passed. */
export interface FailedTest {
  readonly address: IpAddress;
  readonly port: Port;
  readonly outcome: TestFailure;
}

export const isTestFailure = (outcome: TestOutcome | undefined): outcome is TestFailure =>
  testFailures.some((failure) => failure === outcome);

/** Compares a test connection with its control. The list is empty or has one element. */
export function differenceOf(
  { address, port }: TestRequest,
  outcome: TestOutcome | undefined,
  control: TestOutcome | undefined,
): FailedTest[] {
  return isTestFailure(outcome) && control === "passed" ? [{ address, port, outcome }] : [];
}

const failureTexts: Readonly<Record<TestFailure, string>> = { refused: "was refused", closed: "was closed at once" };

export function failedTestsText(failed: readonly FailedTest[]): string {
  return Array.from(
    Map.groupBy(failed, ({ outcome }) => outcome),
    ([outcome, some]) =>
      `a test connection to ${sortedPorts(some.map(({ port }) => port)).join(", ")} ${failureTexts[outcome]}`,
  ).join(", and ");
}
