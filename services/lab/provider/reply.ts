/** What the simulated provider answers. */
export type Reply = { readonly status: number; readonly type: string; readonly body: string } | "hang";

export function json(status: number, value: object): Reply {
  return { status, type: "application/json", body: `${JSON.stringify(value)}\n` };
}
