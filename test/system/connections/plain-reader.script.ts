/** An actor that reads the stored connection events with nothing but the NATS client. */
import { connect } from "nats";
import { serveCalls } from "../kernel/actor.ts";

const stream = "BATON_CONNECTIONS";

const calls = {
  /** The messages from this sequence on. */
  async read(servers: string, from: number): Promise<unknown[]> {
    const connection = await connect({ servers });
    try {
      const { streams } = await connection.jetstreamManager();
      const { last_seq } = (await streams.info(stream)).state;
      const messages = [];
      for (let seq = from; seq <= last_seq; seq++) messages.push((await streams.getMessage(stream, { seq })).json());
      return messages;
    } finally {
      await connection.close();
    }
  },
  async purge(servers: string, seq: number): Promise<void> {
    const connection = await connect({ servers });
    await (await connection.jetstreamManager()).streams.purge(stream, { seq });
    await connection.close();
  },
};

export type ReaderCalls = typeof calls;

serveCalls(calls);
