import { atOnce } from '@incus/base/at-once.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { ifInstalled } from '../files/if-present.js';
import { type ProcessResult, run } from '../programs/process.js';
import { SharedCalls } from '../programs/shared-calls.js';
import type { DiskFault } from './disk-faults.js';

const DEADLINE_MS = 30_000;
const AT_ONCE = 8;

const commands = new SharedCalls<ProcessResult | undefined>(
  DEADLINE_MS,
  (command) => new Fault('unavailable', `${command.split(' ')[0]} has not answered for ${DEADLINE_MS / 1000} s`),
);

/** Runs a program that a dead disk can hold beyond any kill. @returns Undefined if it is not installed */
export const askDisk = (argv: readonly [string, ...string[]]): Promise<ProcessResult | undefined> =>
  commands.run(argv.join(' '), () => ifInstalled(run(argv, { timeoutMs: DEADLINE_MS, env: { ...process.env, LC_ALL: 'C' } })));

export type Problem = Pick<DiskFault, 'problem' | 'isCritical'>;

export interface DiskProbe {
  readonly name: string;
  /** @returns Undefined if there is no news, as of a disk that sleeps */
  readonly read: () => Promise<readonly Problem[] | undefined>;
}

/** The last result for each disk or pool. One that hangs or fails hides neither the others nor its own earlier problems. */
export class DiskProbes {
  private readonly known = new Map<string, { readonly problems: readonly Problem[]; readonly failure?: Problem }>();

  constructor(private readonly source: string) {}

  /** With the results of a {@link run} that has not ended yet. */
  get faults(): DiskFault[] {
    return [...this.known]
      .sort(([a], [b]) => a.localeCompare(b))
      .flatMap(([name, { problems, failure }]) => problems.concat(failure ?? []).map((one) => ({ source: this.source, name, ...one })));
  }

  async run(probes: readonly DiskProbe[]): Promise<void> {
    for (const name of this.known.keys()) if (!probes.some((probe) => probe.name === name)) this.known.delete(name);
    await atOnce(probes, AT_ONCE, async ({ name, read }) => {
      const problems = this.known.get(name)?.problems ?? [];
      try {
        this.known.set(name, { problems: (await read()) ?? problems });
      } catch (error) {
        this.known.set(name, { problems, failure: { problem: `cannot be checked: ${messageOf(error)}`, isCritical: false } });
      }
    });
  }
}
