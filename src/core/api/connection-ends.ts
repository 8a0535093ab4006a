/** The ways in which a connection ends. The command line needs them before it loads the schema of events. */
export const connectionEnds = ["closed", "reset", "timed-out", "cut", "lost", "unknown"] as const;
