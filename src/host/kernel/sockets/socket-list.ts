/** A listing of TCP sockets that keeps the kernel's bytes, and creates an object only for a socket that the caller takes. */
import { answerBytes, type TcpSocket } from "./sock-diag-codec.ts";
import { SocketRow } from "./socket-row.ts";

/** Valid only during the call that gets it. */
export type SocketView = Omit<TcpSocket, "uid" | "ipv6Only">;

/** The part of an array's interface that readers of many sockets use. */
export interface SocketList extends Iterable<TcpSocket> {
  readonly length: number;
  forEach(visit: (socket: SocketView) => void): void;
  filter(isWanted: (socket: SocketView) => boolean): TcpSocket[];
  slice(start: number, end: number): TcpSocket[];
}

const socketsPerPage = 128;
/** A host may have hundreds of lists with a few sockets each, one for each address. */
const socketsOfSmallPage = 4;

function newPage(sockets: number, content?: DataView): DataView<ArrayBuffer> {
  const bytes = new Uint8Array(sockets * answerBytes);
  if (content !== undefined) bytes.set(new Uint8Array(content.buffer));
  return new DataView(bytes.buffer);
}

export class PackedSockets implements SocketList {
  readonly #pages: DataView<ArrayBuffer>[] = [];
  readonly #row = new SocketRow();
  #length = 0;

  /** Takes one of the results of {@link pages}. */
  static ofPage(page: Uint8Array<ArrayBuffer>): PackedSockets {
    const sockets = new PackedSockets();
    sockets.#pages.push(new DataView(page.buffer));
    sockets.#length = page.length / answerBytes;
    return sockets;
  }

  get length(): number {
    return this.#length;
  }

  /** The sockets in a form that can be transferred to another thread. */
  get pages(): Uint8Array<ArrayBuffer>[] {
    return this.#pages.map(({ buffer }, page) => {
      const sockets = Math.min(socketsPerPage, this.#length - page * socketsPerPage);
      return new Uint8Array(buffer, 0, sockets * answerBytes);
    });
  }

  add(row: SocketRow): void {
    const place = this.#length % socketsPerPage;
    if (place === 0) this.#pages.push(newPage(this.#length === 0 ? socketsOfSmallPage : socketsPerPage));
    else if (this.#length === socketsOfSmallPage) this.#pages[0] = newPage(socketsPerPage, this.#pages[0]);
    row.copyFixedPart(this.#pages.at(-1) as DataView, place * answerBytes);
    this.#length++;
  }

  forEach(visit: (socket: SocketRow) => void): void {
    for (let index = 0; index < this.#length; index++) visit(this.#rowAt(index));
  }

  filter(isWanted: (socket: SocketView) => boolean): TcpSocket[] {
    const wanted: TcpSocket[] = [];
    this.forEach((row) => {
      if (isWanted(row)) wanted.push(row.toSocket());
    });
    return wanted;
  }

  slice(start: number, end: number): TcpSocket[] {
    const length = Math.min(end, this.#length) - start;
    return Array.from({ length }, (_, index) => this.#rowAt(start + index).toSocket());
  }

  *[Symbol.iterator](): Generator<TcpSocket> {
    for (let index = 0; index < this.#length; index++) yield this.#rowAt(index).toSocket();
  }

  #rowAt(index: number): SocketRow {
    const start = (index % socketsPerPage) * answerBytes;
    return this.#row.moveTo(this.#pages[Math.floor(index / socketsPerPage)] as DataView, start, start + answerBytes);
  }
}
