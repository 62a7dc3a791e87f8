import type { Readable, Writable } from 'node:stream';
import { Fault, invalid } from '@incus/base/fault.js';
import { type RunningProcess, start, startControlled } from '../../host/programs/process.js';
import type { Channel } from './channel.js';
import { readingOnly, writingOnlyIn } from './enclosure.js';
import { lastWords, pump } from './pump.js';
import type { Command } from './stream-programs.js';

/** What both sides of an rsync agree on beforehand, in Incus' words. */
export type RsyncFeature = 'xattrs' | 'delete' | 'compress' | 'bidirectional';

export interface RsyncOptions {
  readonly features: readonly string[];
  /** Hard links and ACLs are kept as well. Only between our own servers. */
  readonly isExact?: boolean;
  /** Files of equal size are compared by content, whatever their times. Both ends must agree. */
  readonly byChecksum?: boolean | undefined;
  /** Files may vanish while they are sent: the instance runs. */
  readonly allowVanished?: boolean;
  readonly signal: AbortSignal;
  /** Bytes that have gone through so far. */
  readonly onProgress: (bytes: number) => void;
}

export interface RsyncSendOptions extends RsyncOptions {
  /** As rsync's `--bwlimit` has it; empty: no limit. */
  readonly bandwidthLimit: string;
  /** A file in the directory that is left out, and left alone at the other end. */
  readonly without?: string | undefined;
  /** Only these files are sent, and none is deleted. It writes their relative paths, each with a NUL at its end, and ends the stream. */
  readonly writeList?: (to: Writable) => Promise<void>;
}

export interface RsyncReceiveOptions extends RsyncOptions {
  /** No file is skipped for its size and time. The sender need not know. */
  readonly ignoresTimes?: boolean;
  /** The sender uses `writeList`. */
  readonly isOfList?: boolean;
}

const ENVIRONMENT = { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' } as const;
/** rsync's status for "some files vanished before they could be transferred". */
const VANISHED = 24;
/** What the other side still has to say once our program has ended is the end. */
const REST_MS_MAX = 30_000;

/** Incus' set: what the other side makes of the same features has to fit. */
function featureArguments({ features, isExact = false, byChecksum = false }: RsyncOptions, isOfList = false): string[] {
  return [
    ...(byChecksum ? ['--checksum'] : []),
    ...(isExact ? ['--hard-links', '--acls'] : []),
    // SELinux labels are each host's own.
    ...(features.includes('xattrs') ? ['--xattrs', '--filter=-x security.selinux'] : []),
    ...(isOfList ? ['--relative'] : []),
    ...(features.includes('delete') && !isOfList ? ['--delete'] : []),
    ...(features.includes('compress') ? ['--compress', '--compress-level=2'] : []),
  ];
}

/**
 * Sends the content of a directory to an rsync that receives it at the other end of the channel. rsync walks by path, and a
 * running container can replace a directory with a link at any time: so it runs where links are not followed.
 * @param sidecar Path of the native helper, which rsync starts to talk to the channel.
 */
export async function sendByRsync(sidecar: string, source: string, channel: Channel, options: RsyncSendOptions): Promise<void> {
  const { bandwidthLimit, without, writeList } = options;
  const program = await startControlled(
    readingOnly(sidecar, source, [
      'rsync',
      '-ar',
      '--devices',
      '--numeric-ids',
      '--partial',
      '--sparse',
      ...(without === undefined ? [] : [`--exclude=/${without}`]),
      ...(writeList === undefined ? [] : ['--files-from=-', '--from0', '--ignore-missing-args']),
      ...(bandwidthLimit === '' ? [] : ['--bwlimit', bandwidthLimit]),
      ...featureArguments(options, writeList !== undefined),
      // A different file system would refuse properties such as the compression.
      ...(options.features.includes('xattrs') ? ['--filter=-x btrfs.*'] : []),
      '-e',
      `'${sidecar}' relay`,
      `${source}/`,
      // The receiver decides where to.
      'localhost:/',
    ]),
    { env: ENVIRONMENT },
  );
  program.stdout.resume();
  const listing = Promise.allSettled([Promise.resolve(writeList?.(program.stdin))]);
  // rsync would wait for the rest of the list.
  void listing.then(([{ status }]) => status === 'rejected' && program.stdin.end());
  const status = await converse(program, { from: program.control, to: program.control }, channel, options);
  if (status.code !== 0 && !(status.code === VANISHED && options.allowVanished === true))
    throw new Fault('internal', `Rsync send failed: exit status ${status.code} (${status.said})`);
  const [listed] = await listing;
  if (listed.status === 'rejected') throw listed.reason;
}

/**
 * Receives into a directory what an rsync at the other end of the channel sends. The sender decides what is written,
 * and root writes it: so the program can write nowhere else.
 * @param wrap Puts a program in front, such as one that holds a lock.
 */
export async function receiveByRsync(
  sidecar: string,
  target: string,
  channel: Channel,
  options: RsyncReceiveOptions,
  wrap = (command: Command): Command => command,
): Promise<void> {
  const command = writingOnlyIn(sidecar, target, [
    'rsync',
    '--server',
    '-vlogDtpre.iLsfx',
    '--numeric-ids',
    '--devices',
    '--partial',
    '--sparse',
    // Times are compared to the nanosecond.
    '--modify-window=-1',
    ...(options.ignoresTimes === true ? ['--ignore-times'] : []),
    ...featureArguments(options, options.isOfList),
    '.',
    `${target}/`,
  ]);
  const program = await start(wrap(command));
  const status = await converse(program, { from: program.stdout, to: program.stdin }, channel, options);
  if (status.code === 0 || (status.code === VANISHED && options.allowVanished === true)) return;
  if (status.said.includes('No space left on device')) throw new Fault('internal', 'Failed to receive: run out of disk space', status);
  throw invalid(`Rsync receive failed: exit status ${status.code} (${status.said})`);
}

/** Joins a program and a channel until the program has ended and either direction's stream is over. */
async function converse(
  program: RunningProcess,
  talk: { readonly from: Readable; readonly to: Writable },
  channel: Channel,
  { signal, onProgress }: RsyncOptions,
): Promise<{ readonly code: number; readonly said: string }> {
  const said = lastWords(program);
  const [output, input] = [channel.output(), channel.input()];
  const stop = (): void => program.kill('SIGKILL');
  const abort = (): void => {
    stop();
    for (const stream of [output, input]) stream.destroy(signal.reason as Error);
  };
  let bytes = 0;
  const count = (chunk: Buffer): void => {
    bytes += chunk.length;
    onProgress(bytes);
  };
  let late: NodeJS.Timeout | undefined;
  void program.exited.then(
    () => (late = setTimeout(() => input.destroy(new Fault('internal', 'The other side does not stop sending')), REST_MS_MAX)),
    () => undefined,
  );
  const ways = [pump(talk.from, output, count), pump(input, talk.to, count)];
  // The connection breaking is the end of the program, too: it would wait for its peer forever.
  for (const way of ways) way.catch(stop);
  if (signal.aborted) abort();
  signal.addEventListener('abort', abort, { once: true });
  try {
    const results = await Promise.allSettled([...ways, program.exited]);
    signal.throwIfAborted();
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    return { code: await program.exited, said: said() };
  } finally {
    clearTimeout(late);
    signal.removeEventListener('abort', abort);
  }
}
