import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import type { EgressCause } from '@incus/api/instances/egress.js';
import { complain } from './complain.js';

const RECORDS_MAX = 200;
const RECORD_BYTES = 320;
const NAME_LENGTH_MAX = 255;

interface Slot {
  readonly index: number;
  readonly count: number;
}

const padded = (number: number): string => String(number).padStart(11, '0');

/** The file `ID.refused` of a guest: lines of a fixed size with "COUNT TIME REASON PORT NAME". A new one replaces the oldest. */
export class RefusalLog {
  /** By "REASON PORT NAME", the oldest first. */
  private slots: Map<string, Slot> | undefined;

  constructor(private readonly path: string) {}

  /** @param port 0 for a lookup. */
  count(reason: EgressCause, port: number, name: string): void {
    const shown = name.slice(0, NAME_LENGTH_MAX).replace(/[^\w.*@-]/g, '?');
    try {
      this.write(`${reason} ${port} ${shown || '-'}`);
    } catch (error) {
      complain('could not record a refusal', error);
    }
  }

  private write(subject: string): void {
    this.slots ??= this.read();
    const { index, count } = this.takeSlot(this.slots, subject);
    this.slots.set(subject, { index, count: count + 1 });
    const record = `${padded(count + 1)} ${padded(Math.floor(Date.now() / 1_000))} ${subject}`;
    const file = openSync(this.path, 'r+');
    try {
      writeSync(file, `${record.padEnd(RECORD_BYTES - 1)}\n`, index * RECORD_BYTES);
    } finally {
      closeSync(file);
    }
  }

  private takeSlot(slots: Map<string, Slot>, subject: string): Slot {
    const known = slots.get(subject);
    slots.delete(subject);
    if (known !== undefined) return known;
    const [oldest] = slots;
    if (oldest === undefined || slots.size < RECORDS_MAX) return { index: slots.size, count: 0 };
    slots.delete(oldest[0]);
    return { index: oldest[1].index, count: 0 };
  }

  private read(): Map<string, Slot> {
    const records = [...readFileSync(this.path, 'latin1').matchAll(/^(\d{11}) (\d{11}) (.*\S) *$/gm)]
      .map(([, count, seconds, subject = ''], index) => ({ subject, index, count: Number(count), seconds: Number(seconds) }))
      .sort((a, b) => a.seconds - b.seconds);
    return new Map(records.map(({ subject, index, count }) => [subject, { index, count }]));
  }
}
