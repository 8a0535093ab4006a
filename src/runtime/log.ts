/** Logs: one JSON object per line on standard output, with the kind and the name of the service in each. */
import { type DestinationStream, destination, pino } from "pino";
import { diskFaultOf } from "./disk-fault.ts";

export type { Logger } from "pino";

export const logLevels = ["debug", "info", "warn", "error"] as const;
export type LogLevel = (typeof logLevels)[number];

export interface LogOptions {
  /** Kind of service, such as agent or gateway. */
  readonly service: string;
  /** Name of the service, such as vm-a or gw1. */
  readonly name: string;
  readonly level?: LogLevel;
}

/** Writes are synchronous, so that the last line before an exit is not lost. */
export function createLog(options: LogOptions) {
  return pino(
    {
      level: options.level ?? "info",
      base: { service: options.service, name: options.name, pid: process.pid },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      serializers: { error: serializeError },
    },
    standardOutput(),
  );
}

/** If the output is a file on a full disk, the lines are lost and the service continues. */
function standardOutput(): DestinationStream {
  let output = destination({ sync: true });
  return {
    write(line) {
      try {
        output.write(line);
      } catch (error) {
        if (diskFaultOf(error) === undefined) throw error;
        // The old destination would keep every unwritten line in memory.
        output = destination({ sync: true });
      }
    },
  };
}

/**
 * Errors with the property `expected` come from the surroundings of a service. Their message names the cause, so they are
 * logged without a stack trace.
 */
function serializeError(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  return "expected" in error ? { type: error.name, message: error.message } : pino.stdSerializers.err(error);
}
