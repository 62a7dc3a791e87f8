import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { hasStatus } from '@incus/client/api-error.js';
import { path } from '@incus/client/calls.js';
import { client } from '../../../api/client.js';
import type { InstanceName } from '../../../api/instance-summaries.js';
import { instanceUrl } from '../power.js';
import { plainText, readEnd, TEXT_BYTES_MAX, withoutEscapes } from './read-text.js';

/** The names of the two logs that are not files. */
export const CONSOLE = 'console';
export const OUTPUT = 'output';

export interface LogEnd {
  readonly text: string;
  /** Whether earlier lines are left out. */
  readonly isCut: boolean;
  /** Of the output of an application container: where the next read continues. */
  readonly cursor?: string;
}

export const logUrl = (instance: InstanceName, name: string): string =>
  instanceUrl(instance, name === CONSOLE ? '/console' : path`/logs/${name}`);

/** Reads the last MiB of a log. @param known The result of the previous read. */
export async function readLog(instance: InstanceName, name: string, known: LogEnd | undefined, signal: AbortSignal): Promise<LogEnd> {
  if (name === OUTPUT) return readOutput(instance, known, signal);
  try {
    // One byte more shows whether there are earlier lines. The console log has no ranges, and arrives whole.
    const headers = { range: `bytes=-${TEXT_BYTES_MAX + 1}`, 'cache-control': 'no-store' };
    const { bytes, isCut } = await readEnd(await client.send('GET', logUrl(instance, name), { signal, headers }));
    return { text: isCut ? fromNextLine(plainText(bytes)) : plainText(bytes), isCut };
  } catch (error) {
    // An empty file has no range.
    if (hasStatus(error, 416)) return { text: '', isCut: false };
    throw error;
  }
}

async function readOutput(instance: InstanceName, known: LogEnd | undefined, signal: AbortSignal): Promise<LogEnd> {
  const { value } = await client.get<InstanceOutput>(instanceUrl(instance, '/x-output', { after: known?.cursor }), { signal });
  const text = `${known?.text ?? ''}${withoutEscapes(value.text)}`;
  const isLong = text.length > TEXT_BYTES_MAX;
  return {
    text: isLong ? fromNextLine(text.slice(-TEXT_BYTES_MAX)) : text,
    // The cursor counts the bytes of all output so far.
    isCut: isLong || (known?.isCut ?? Number(value.cursor) > TEXT_BYTES_MAX),
    cursor: value.cursor,
  };
}

const fromNextLine = (text: string): string => text.slice(text.indexOf('\n') + 1);
