/** What the command line passes to an agent. */
export interface RunOptions {
  readonly configFile: string;
  readonly printConfig: boolean;
  /** Remove everything that baton added to this host's kernel, then exit. */
  readonly cleanup?: boolean;
  readonly signal: AbortSignal;
}
