/** Parts of rules that several rule sets use. */

export const opensConnection = "tcp flags & (syn | ack) == syn";
export const withinConnection = "tcp flags & (syn | ack) != syn";
/** A peer must get only one copy of such a packet. Its connection tracking takes a second FIN for that of the other end. */
export const isFin = "tcp flags & fin == fin";

export const when = <T>(condition: boolean, ...items: readonly T[]): readonly T[] => (condition ? items : []);
