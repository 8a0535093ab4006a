/** What a remap shows of its drain, besides the counts of its flows. proto/baton/v1/remap.proto explains the fields. */

export interface SideCounts {
  readonly accepted: number;
  readonly refused: number;
  readonly resets: number;
}

export interface RemapSides {
  readonly source: SideCounts;
  readonly target: SideCounts;
}

export interface FlowGroup {
  readonly name: string;
  readonly flows: number;
}

export interface FlowGroups {
  readonly ports: readonly FlowGroup[];
  readonly networks: readonly FlowGroup[];
  readonly ages: readonly FlowGroup[];
}

/** Maximum number of groups in one list. */
export const flowGroupsMax = 64;

export interface DrainEstimate {
  /** Milliseconds since the Unix epoch. Absent: the number of flows does not fall. */
  readonly endsAtMs?: number;
}

export interface DrainSample {
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly remaining: number;
  readonly newAtTarget: number;
}

export const samplesMax = 120;
