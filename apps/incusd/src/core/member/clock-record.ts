import { z } from 'zod';
import { readFileSync, renameSync, writeFileSync } from '@incus/drivers/host/lanes/blocking.js';

const ClockRecordSchema = z.object({ timeMs: z.number(), boot: z.string(), uptimeMs: z.number() });

/** A time that the member trusted, and the host's monotonic clock at that moment. */
export type ClockRecord = z.infer<typeof ClockRecordSchema>;

/** `database/clock.json`, which carries the trusted time over a restart. */
export class ClockRecordFile {
  constructor(private readonly path: string) {}

  /** @returns Undefined at the first start, and for a damaged file. */
  read(): ClockRecord | undefined {
    try {
      return ClockRecordSchema.parse(JSON.parse(readFileSync(this.path, 'utf8')));
    } catch {
      return undefined;
    }
  }

  write(record: ClockRecord): void {
    writeFileSync(`${this.path}.new`, JSON.stringify(record), { mode: 0o600 });
    renameSync(`${this.path}.new`, this.path);
  }
}
