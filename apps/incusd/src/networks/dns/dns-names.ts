/** Converts DNS names between zone file text, labels and wire format. */

const LABEL_BYTES_MAX = 63;
const NAME_BYTES_MAX = 255;

/** The bytes of a name, with the escapes `\.` and `\065` resolved. An escaped dot does not end a label. */
function* characters(text: string): Generator<{ readonly byte: number; readonly isEscaped: boolean }> {
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0;
    if (byte !== 0x5c) {
      yield { byte, isEscaped: false };
      continue;
    }
    const digits = bytes.toString('latin1', at + 1, at + 4);
    const isNumber = /^[0-9]{3}$/.test(digits) && Number(digits) < 256;
    yield { byte: isNumber ? Number(digits) : (bytes[at + 1] ?? 0x5c), isEscaped: true };
    at += isNumber ? 3 : 1;
  }
}

/** @returns Undefined for an invalid name. `.` and the empty string are the root. The final dot is optional. */
export function labelsOf(text: string): Buffer[] | undefined {
  if (text === '' || text === '.') return [];
  const labels: number[][] = [[]];
  for (const { byte, isEscaped } of characters(text)) {
    if (byte === 0x2e && !isEscaped) labels.push([]);
    else labels.at(-1)?.push(byte);
  }
  if (labels.at(-1)?.length === 0) labels.pop();
  const isValid = labels.every((label) => label.length > 0 && label.length <= LABEL_BYTES_MAX);
  const size = labels.reduce((sum, label) => sum + label.length + 1, 1);
  return isValid && size <= NAME_BYTES_MAX ? labels.map((label) => Buffer.from(label)) : undefined;
}

/** A key for comparing names without regard to case. */
export const nameKey = (labels: readonly Buffer[]): string => labels.map((label) => label.toString('latin1').toLowerCase()).join('\0');

/** The name with a final dot. Dots and backslashes inside labels are escaped. */
export const nameText = (labels: readonly Buffer[]): string =>
  `${labels.map((label) => label.toString('utf8').replace(/[.\\]/g, '\\$&')).join('.')}.`;

/** @returns The name in wire format, without compression. */
export const wireName = (labels: readonly Buffer[]): Buffer =>
  Buffer.concat([...labels.flatMap((label) => [Buffer.from([label.length]), label]), Buffer.from([0])]);

/** @throws RangeError for a name that does not end within the message. */
export function readName(message: Buffer, from: number): { readonly labels: Buffer[]; readonly end: number } {
  const labels: Buffer[] = [];
  let end: number | undefined;
  let size = 1;
  for (let at = from; ;) {
    const length = message.readUInt8(at);
    if (length === 0) return { labels, end: end ?? at + 1 };
    if (length >= 0xc0) {
      const target = message.readUInt16BE(at) & 0x3fff;
      // Pointers must point backwards. With the limit on a name's size, this ends every loop.
      if (target >= at) throw new RangeError('forward pointer in a name');
      end ??= at + 2;
      at = target;
      continue;
    }
    size += length + 1;
    if (length > LABEL_BYTES_MAX || size > NAME_BYTES_MAX || at + 1 + length > message.length) throw new RangeError('invalid name');
    labels.push(message.subarray(at + 1, at + 1 + length));
    at += length + 1;
  }
}

/** As {@link nameKey}, from a name's text. Undefined for an invalid name. */
export function keyOfName(text: string): string | undefined {
  const labels = labelsOf(text);
  return labels && nameKey(labels);
}
