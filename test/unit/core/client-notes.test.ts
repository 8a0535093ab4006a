/** How an agent judges the notes of its kernel about one address's clients. */
import { describe, expect, it } from "vitest";
import type { Port } from "../../../src/core/flow/port.ts";
import { ClientJudge, type ClientNotes } from "../../../src/core/node/client-notes.ts";

const web: Port = "tcp/80";
const none = new Map<Port, number>();
const at = (ms: number): ReadonlyMap<Port, number> => new Map([[web, ms]]);
const notes = (some: Partial<ClientNotes>): ClientNotes => ({
  ...{ reached: true, asked: none, answered: none, refused: none, served: none, pending: new Set<Port>() },
  ...some,
});
const served = { refused: [], unanswered: [] };

describe("the clients of a port (R30)", () => {
  it("are refused until a later one is answered", () => {
    const judge = new ClientJudge();
    const refused = notes({ asked: at(10), refused: at(10), answered: at(5) });
    expect(judge.judge(refused, [web], 5_000)).toMatchObject({ refused: [web], unanswered: [] });
    expect(judge.judge({ ...refused, answered: at(5_100) }, [web], 5_200)).toMatchObject(served);
  });

  it("count as served again when a server starts, even before the next client comes", () => {
    const judge = new ClientJudge();
    const refused = notes({ asked: at(10), refused: at(10) });
    expect(judge.judge(refused, [], 100).refused).toEqual([web]);
    expect(judge.judge(refused, [web], 5_000)).toMatchObject(served);
    expect(judge.judge(notes({ asked: at(6_000), refused: at(6_000) }), [web], 6_100).refused).toEqual([web]);
  });

  it("are unanswered after a second, although new ones keep coming", () => {
    const judge = new ClientJudge();
    expect(judge.judge(notes({ asked: at(100) }), [web], 200)).toMatchObject(served);
    expect(judge.judge(notes({ asked: at(1_150) }), [web], 1_200).unanswered).toEqual([web]);
  });

  it("are unanswered if no handshake completes, and not while one is under way", () => {
    const judge = new ClientJudge();
    const lost = notes({ asked: at(100), answered: at(100), pending: new Set([web]) });
    expect(judge.judge(lost, [web], 1_500)).toMatchObject(served);
    expect(judge.judge(lost, [web], 3_000).unanswered).toEqual([web]);
    expect(judge.firstServedMs).toBeUndefined();
    expect(judge.judge({ ...lost, served: at(3_100) }, [web], 3_200)).toMatchObject(served);
    expect(judge.firstServedMs).toBe(3_100);
  });

  it("are served if a firewall drops only strangers, after the notes of the last answer have expired", () => {
    const judge = new ClientJudge();
    judge.judge(notes({ asked: at(100), answered: at(100), served: at(101) }), [web], 200);
    expect(judge.judge(notes({ asked: at(900_000) }), [web], 905_000)).toMatchObject(served);
  });
});
