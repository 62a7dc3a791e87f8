/** Programs for tc filters, which stay when the firewall is flushed. */

/** A label, or an instruction of classic BPF. A jump without a label goes to the next instruction. */
type Step = string | { readonly code: number; readonly value: number; readonly yes?: string; readonly no?: string };

const CODES = { word: 0x20, half: 0x28, byte: 0x30, and: 0x54, equals: 0x15, atLeast: 0x35, hasBits: 0x45, return: 0x06 } as const;

/** Offsets in a frame whose IPv4 header has no options, and the kernel's pseudo-offsets. */
export const AT = {
  toMac: 0,
  fromMac: 6,
  type: 12,
  version: 14,
  protocol: 23,
  toAddress: 30,
  toPort: 36,
  tcpFlags: 47,
  mark: 0xfffff014,
  hasVlan: 0xfffff030,
} as const;
const NEXT_FILTER = 0xffffffff;
const DROP = 2;

export const step = (code: keyof typeof CODES, value: number, jumps: { yes?: string; no?: string } = {}): Step => ({
  code: CODES[code],
  value,
  ...jumps,
});

/** A frame that reaches the end passes. */
export function assemble(body: readonly Step[]): string {
  const steps = [...body, 'pass', step('return', NEXT_FILTER), 'drop', step('return', DROP)];
  const distance = (from: number, label: string | undefined): number =>
    label === undefined ? 0 : steps.slice(from + 1, steps.indexOf(label)).filter((one) => typeof one !== 'string').length;
  const lines = steps.flatMap((one, at) =>
    typeof one === 'string' ? [] : `${one.code} ${distance(at, one.yes)} ${distance(at, one.no)} ${one.value}`,
  );
  return [lines.length, ...lines].join(',');
}

export function hasMac(offset: number, hwaddr: string, jumps: { yes?: string; no: string }): Step[] {
  const bytes = Buffer.from(hwaddr.replaceAll(':', ''), 'hex');
  return [
    step('word', offset),
    step('equals', bytes.readUInt32BE(0), { no: jumps.no }),
    step('half', offset + 4),
    step('equals', bytes.readUInt16BE(4), jumps),
  ];
}
