import { setTimeout as pause } from 'node:timers/promises';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { STACKS_EXTENSION } from '@incus/api/server/stack.js';
import { durationSeconds } from '@incus/api/values/durations.js';
import type { Query } from '@incus/client/calls.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, type FlagValues, textFlag } from '../../cli/flags.js';
import { quoted } from '../../output/go-text.js';
import { printLine, printWarning } from '../../output/stdio.js';
import { interleave, type OutputLine, OutputReader } from './output-reader.js';

const POLL_MS = 500;

export const LOG_FLAGS = {
  follow: boolFlag('Go on printing new output', 'f'),
  tail: textFlag('Begin with this many lines of each log', { short: 'n' }),
  timestamps: boolFlag('Show when each line was written', 't'),
  since: textFlag('Begin at this time, or this long ago, such as 2026-05-01T12:00 or 10m'),
};

export interface LogSource {
  readonly prefix: string;
  readonly read: (query: Query) => Promise<InstanceOutput | undefined>;
}

export const readOutput = async (client: IncusClient, instance: string, query: Query): Promise<InstanceOutput> =>
  (await client.get<InstanceOutput>(path`/1.0/instances/${instance}/x-output`, { query })).value;

function sinceMs(text: string): number {
  if (text === '') return 0;
  if (/^\d{9,}(\.\d+)?$/.test(text)) return 1000 * Number(text);
  // JavaScript reads a date without a time as UTC.
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00` : text;
  const timeMs = /^\d{4}-/.test(text) ? Date.parse(time) : Date.now() - 1000 * (durationSeconds(text) ?? Number.NaN);
  if (Number.isNaN(timeMs))
    throw new Error(`Invalid --since ${quoted(text)}: use a time such as 2026-05-01T12:00, or a duration such as 10m`);
  return timeMs;
}

const timeText = (timeMs: number): string => (timeMs === 0 ? '-' : new Date(timeMs).toISOString());

export async function printLogs(sources: readonly LogSource[], flags: FlagValues<typeof LOG_FLAGS>): Promise<void> {
  if (!/^(\d*|all)$/.test(flags.tail)) throw new Error(`Invalid --tail ${quoted(flags.tail)}: use a number of lines`);
  const earliestMs = sinceMs(flags.since);
  const readers = sources.map(({ read }) => new OutputReader(read, { tail: flags.tail.replace('all', ''), follow: flags.follow }));
  let hasWarned = false;
  const show = ({ text, timeMs }: OutputLine, index: number): void => {
    if (timeMs === 0 && earliestMs > 0 && !hasWarned) {
      hasWarned = true;
      printWarning('--since leaves out the lines that have no time, because an earlier release started their container');
    }
    if (timeMs >= earliestMs) printLine(`${sources[index]?.prefix}${flags.timestamps ? `${timeText(timeMs)} ` : ''}${text}`);
  };
  await interleave(readers, show);
  while (flags.follow) {
    await pause(POLL_MS);
    await interleave(readers, show);
  }
}

export const logs = command({
  name: 'logs',
  usage: '[<remote>:]<instance>',
  short: 'Print the output of an application container',
  arity: [1, 1],
  flags: LOG_FLAGS,
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name === '') throw new Error('Missing instance name');
    await client.requireExtension(STACKS_EXTENSION);
    await printLogs([{ prefix: '', read: (query) => readOutput(client, name, query) }], flags);
  },
});
