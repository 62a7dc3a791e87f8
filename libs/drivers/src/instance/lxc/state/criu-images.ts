/** Finds numbers in CRIU's image files, to change them in place. An image is a list of Protocol Buffers messages. */
import { Fault } from '@incus/base/fault.js';

const [VARINT, WITH_LENGTH] = [0, 2];
/** Two magic numbers come before the messages, and its length before each message. */
const [HEADER_BYTES, LENGTH_BYTES] = [8, 4];

/** Bytes of an image. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** Its span is that of its value. */
export interface Field extends Span {
  readonly field: number;
  /** Undefined for a text or a nested message. */
  readonly value: number | undefined;
}

const damaged = (): Fault => new Fault('internal', 'An image that CRIU has written has an unknown format');

/** @throws Fault */
export function messagesIn(image: Buffer): Span[] {
  const messages: Span[] = [];
  for (let at = HEADER_BYTES; at < image.length;) {
    const start = at + LENGTH_BYTES;
    if (start > image.length) throw damaged();
    at = start + image.readUInt32LE(at);
    if (at > image.length) throw damaged();
    messages.push({ start, end: at });
  }
  return messages;
}

/** @throws Fault */
export function fieldsIn(image: Buffer, message: Span): Field[] {
  const fields: Field[] = [];
  let at = message.start;
  const varint = (): number => {
    for (let value = 0, weight = 1; at < message.end; weight *= 128) {
      const byte = image.readUInt8(at++);
      value += (byte & 0x7f) * weight;
      if (byte < 0x80) return value;
    }
    throw damaged();
  };
  while (at < message.end) {
    const [tag, start, value] = [varint(), at, varint()];
    const field = Math.floor(tag / 8);
    if (tag % 8 === VARINT) fields.push({ field, value, start, end: at });
    else if (tag % 8 === WITH_LENGTH) fields.push({ field, value: undefined, start: at, end: (at += value) });
    else throw damaged();
  }
  if (at !== message.end) throw damaged();
  return fields;
}

/** Keeps the width of the field. @param value Below 128. */
export function setNumber(image: Buffer, { start, end }: Field, value: number): void {
  image.fill(0x80, start, end - 1).writeUInt8(0, end - 1);
  image.writeUInt8(image.readUInt8(start) | value, start);
}
