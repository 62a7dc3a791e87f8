import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import type { Query } from '@incus/client/calls.js';

export interface OutputLine {
  readonly text: string;
  /** 0: unknown. */
  readonly timeMs: number;
}

/** Reads the output log of one container in whole lines, one reply at a time. */
export class OutputReader {
  private cursor: string | undefined;
  /** The next one is last. */
  private lines: OutputLine[] = [];
  private unfinished: OutputLine | undefined;

  /** @param read Returns undefined while the instance is missing. */
  constructor(
    private readonly read: (query: Query) => Promise<InstanceOutput | undefined>,
    private readonly options: { readonly tail: string; readonly follow: boolean },
  ) {}

  get next(): OutputLine | undefined {
    return this.lines.at(-1);
  }

  take(): OutputLine | undefined {
    return this.lines.pop();
  }

  /** Afterwards it has a line, unless the log is at its end. */
  async fill(): Promise<void> {
    const { tail, follow } = this.options;
    while (this.lines.length === 0) {
      const range = this.cursor === undefined && tail !== '' ? { tail } : { after: this.cursor ?? '0' };
      const output = await this.read({ ...range, times: 'true' });
      this.cursor = output?.cursor;
      if (output?.text) this.add(output);
      else if (follow || this.unfinished === undefined) return;
      else this.add({ text: '\n' });
    }
  }

  private add({ text, times = [] }: Omit<InstanceOutput, 'cursor'>): void {
    const begun = this.unfinished;
    const lines = `${begun?.text ?? ''}${text}`
      .split(/\r?\n/)
      .map((line, index) => ({ text: line, timeMs: (index === 0 ? begun?.timeMs : undefined) ?? times[index] ?? 0 }));
    const last = lines.pop();
    this.unfinished = last?.text ? last : undefined;
    this.lines = lines.reverse();
  }
}

/** Passes on what the logs have now, the oldest line first. @param onLine Gets the index of the reader. */
export async function interleave(readers: readonly OutputReader[], onLine: (line: OutputLine, index: number) => void): Promise<void> {
  await Promise.all(readers.map((reader) => reader.fill()));
  for (;;) {
    const times = readers.map(({ next }) => next?.timeMs ?? Infinity);
    const index = times.indexOf(Math.min(...times));
    const reader = readers[index];
    const line = reader?.take();
    if (line === undefined) return;
    onLine(line, index);
    // All of them, or one that never pauses would hide the others.
    if (reader?.next === undefined) await Promise.all(readers.map((one) => one.fill()));
  }
}
