/** Converts receipts to and from protobuf messages. Only their number and sizes are checked here. */
import type { Result } from "../../../core/api/result.ts";
import { partReceiptsMax, type Receipts } from "../../../core/node/receipts.ts";
import { Receipts as ReceiptsMessage } from "../../gen/baton/v1/node.ts";
import { decode, readAddress, readList } from "./fields.ts";

const view = ({ buffer, byteOffset, length }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, length);

export function receiptsToProto({ receipts, watermark, reset, more }: Receipts): ReceiptsMessage {
  const all = receipts.map(({ address, data }) => ({ address, data: view(data) }));
  return { receipts: all, cover: view(watermark), reset, more };
}

export function receiptsFromProto({ receipts, cover, reset, more }: ReceiptsMessage): Result<Receipts, string> {
  return decode(() => ({
    receipts: readList("receipts", receipts, partReceiptsMax, ({ address, data }, field) => ({
      address: readAddress(`${field}.address`, address),
      data,
    })),
    ...{ watermark: cover, reset, more },
  }));
}

export function encodeReceipts(receipts: Receipts): Uint8Array {
  return ReceiptsMessage.encode(receiptsToProto(receipts)).finish();
}

/** For bytes that {@link encodeReceipts} has made. */
export function decodeReceipts(bytes: Uint8Array): Receipts {
  return uncheckedReceipts(ReceiptsMessage.decode(bytes));
}

/** For nodes, which keep a coordinator's receipts without reading them. */
export function uncheckedReceipts({ cover, ...rest }: ReceiptsMessage): Receipts {
  return { ...rest, watermark: cover };
}
